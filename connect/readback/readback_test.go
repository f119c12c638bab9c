package readback

import (
	"encoding/json"
	"testing"

	"github.com/millrace/millrace/record"
)

// TestMistakes pairs the right form of a value with what a faulty encoder might store.
func TestMistakes(t *testing.T) {
	list := record.ArrayOf(record.BigInt)
	type document = json.RawMessage
	for _, c := range []struct {
		typ          record.Type
		value        string
		right, wrong any
	}{
		{record.BigInt, "9007199254740993", document("9007199254740993"), document("9007199254740992")},
		{record.BigInt, "1", document("1"), document(`"1"`)},
		{record.Numeric, "1.50", json.Number("1.5"), json.Number("15")},
		{record.Double, "0.1", float32(0.1), float64(float32(0.1))},
		{record.Double, "NaN", document(`"NaN"`), document("null")},
		{record.Text, "", "", nil},
		{record.Bytea, `\x00ff`, []byte{0, 0xff}, []byte(`\x00ff`)},
		{record.TimestampTZ, "1969-12-31 23:59:59.9999+00", Millis(-1), Millis(0)},
		{record.TimestampTZ, "0044-03-15 12:00:00+00 BC", "-0043-03-15T12:00:00Z", "-0044-03-15T12:00:00Z"},
		{record.IntervalT, "1 day", "P1D", "24:00:00"},
		{record.JSONB, `{"a": 1.0}`, document(`{"a":1}`), document(`"{\"a\": 1.0}"`)},
		{list, "{{1,2},{3,NULL}}", document("[[1,2],[3,null]]"), document("[1,2,3,null]")},
		{list, "{2,1,2}", Set{json.Number("1"), json.Number("2")}, Set{json.Number("2")}},
	} {
		f := record.Field{Type: c.typ}
		want, err := f.Parse(c.value)
		if err != nil {
			t.Fatal(err)
		}
		matches := func(got any) bool {
			if text, ok := got.(document); ok {
				return JSON(f, want, text)
			}
			return Matches(f, want, got)
		}
		if !matches(c.right) || matches(c.wrong) {
			t.Errorf("%s: the right form matches: %t; the wrong form matches: %t", c.value, matches(c.right), matches(c.wrong))
		}
	}
}
