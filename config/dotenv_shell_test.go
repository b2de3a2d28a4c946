package config_test

import "testing"

func TestDotenvValueIsThatOfAShellOrAnError(t *testing.T) {
	for name, dotenv := range map[string]string{
		"comment with a second #":    "V=shop # see ticket #12",
		"empty value with a comment": "V= # optional",
		"backslash in double quotes": `V="pa\ss"`,
		"backslash without quotes":   `V=pa\&ss`,
		"escaped quote at the end":   `V="a\"b\""`,
		"quotes within a value":      "A=shop\nV=app-\"$A\"",
		"backticks":                  "V=`echo shop`",
		"two assignments":            "export A=1 V=shop",
		"semicolon":                  "V=shop; export V",
	} {
		t.Run(name, func(t *testing.T) {
			want, err := shellValue(dotenv)
			if err != nil {
				t.Skip(err)
			}
			if got, err := prefixFrom(t, dotenv); err == nil && got != want {
				t.Errorf("%q gives %q, but %q in a shell", dotenv, got, want)
			}
		})
	}
}
