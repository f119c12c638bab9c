package mathfn

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/number"
)

func TestTruncatedTextEqualsTruncatedNumber(t *testing.T) {
	for _, a := range strings.Fields("0 0.000 0.05 -0.05 -0.5 -1.05 12 12.999 -120.000 99999999999999999999999.9 NaN -Infinity") {
		for digits := int64(-2); digits < 6; digits++ {
			got, _ := TruncNumeric(nil, []byte(a), digits)
			if want, err := cutNumeric(nil, []byte(a), digits, number.TruncateDecimal); err != nil || string(got) != string(want) {
				t.Errorf("trunc(%s, %d) = %s, want %s (%v)", a, digits, got, want, err)
			}
		}
	}
}
