package record

import "testing"

// Fit keeps a number for which isRounded is true, so AppendRounded must neither change nor refuse it.
func TestIsRounded(t *testing.T) {
	kept := 0
	for _, text := range []string{"0", "0.0", "0.00", "0.05", "-0.05", "1", "1.5", "1.50", "-1.50", "10.00", "99.99", "100.0", "123.456", "NaN", "Infinity"} {
		for precision := 1; precision <= 6; precision++ {
			for scale := -1; scale <= 7; scale++ {
				if !isRounded([]byte(text), precision, scale) {
					continue
				}
				kept++
				if got, err := AppendRounded(nil, []byte(text), precision, scale); err != nil || string(got) != text {
					t.Errorf("%s as numeric(%d,%d) is %s (%v)", text, precision, scale, got, err)
				}
			}
		}
	}
	if kept == 0 {
		t.Error("no number is recognized as rounded")
	}
}
