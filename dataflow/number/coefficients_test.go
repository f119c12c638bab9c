package number

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/record"
)

func TestCoefficients(t *testing.T) {
	var coefs, back record.Column
	for _, c := range []struct {
		texts string
		want  []int64 // nil: the column stays text
		scale uint8
	}{
		{"1.50 NULL -0.05 0.00", []int64{150, 0, -5, 0}, 2},
		{"999999999999999999 -999999999999999999 0", []int64{999999999999999999, -999999999999999999, 0}, 0},
		{"0.00000000000000001 -9.99999999999999999", []int64{1, -999999999999999999}, 17},
		{"NULL NULL", []int64{0, 0}, 0},
		{texts: "1.5 1.50"}, {texts: "1 1.0"}, {texts: "1 NaN"}, {texts: "Infinity"}, {texts: "-Infinity"},
		{texts: "9999999999999999999"}, {texts: "0.000000000000000001"}, {texts: "1e3"},
		{texts: "-0"}, {texts: "-0.0"}, {texts: "01"}, {texts: "-01.5"}, {texts: ".5"}, {texts: "-.5"}, {texts: "5."}, {texts: "+5"}, {texts: "."},
	} {
		text := record.NewColumn(record.Numeric, 0)
		for s := range strings.FieldsSeq(c.texts) {
			text.AppendValue(record.Value{Type: record.Numeric, Null: s == "NULL", Bytes: []byte(s)})
		}
		ok := ToCoefficients(&text, &coefs)
		if ok != (c.want != nil) || ok && (!slices.Equal(coefs.Ints, c.want) || coefs.Scale != c.scale) {
			t.Errorf("%s: got %v, %v with scale %d", c.texts, ok, coefs.Ints, coefs.Scale)
		}
		if !ok {
			continue
		}
		FromCoefficients(&coefs, &back)
		for i := range text.N {
			if back.Null(i) != text.Null(i) || string(back.At(i)) != string(text.At(i)) {
				t.Errorf("%s: value %d became %q", c.texts, i, back.At(i))
			}
		}
	}
}
