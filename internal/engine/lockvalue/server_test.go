package lockvalue

import "testing"

// FuzzValue decodes stored lock values.
func FuzzValue(f *testing.F) {
	for _, text := range []string{"", "5 1 7 99 a text with blanks", "5 1 7", "x 1 7 99 a"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		v, err := decodeValue(text)
		if err != nil {
			return
		}
		if again, err := decodeValue(encodeValue(v)); err != nil || again != v {
			t.Errorf("%+v is read as %+v (%v)", v, again, err)
		}
	})
}
