package config_test

import "testing"

func TestDotenvKeepsTheLinesOfAQuotedValue(t *testing.T) {
	const want = "a\nb=c #d\ne"
	if got, err := prefixFrom(t, "V='"+want+"'"); got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
