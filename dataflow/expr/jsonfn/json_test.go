package jsonfn

import (
	"testing"

	"github.com/millrace/millrace/dataflow/expr/exprtest"
	"github.com/millrace/millrace/record"
)

func FuzzJSON(f *testing.F) {
	for _, v := range exprtest.Samples[record.JSONB] {
		f.Add(v, "a", int64(-1))
	}
	f.Fuzz(func(t *testing.T, text, key string, at int64) {
		v, err := record.ParseText(record.JSONB, text)
		if err != nil {
			return
		}
		if !jsonContains(v.Bytes, v.Bytes, true) {
			t.Fatalf("%s doesn't contain itself", v.Bytes)
		}
		for _, found := range [][]byte{jsonField(v.Bytes, []byte(key)), jsonElement(v.Bytes, at)} {
			if found == nil {
				continue
			}
			if again, err := record.ParseText(record.JSONB, string(found)); err != nil || string(again.Bytes) != string(found) {
				t.Fatalf("%s has a part %s that isn't canonical: %v", v.Bytes, found, err)
			}
		}
		if TypeOf(v.Bytes) == "object" && jsonExists(v.Bytes, []byte(key)) != (jsonField(v.Bytes, []byte(key)) != nil) {
			t.Fatalf("%s and its key %q", v.Bytes, key)
		}
	})
}
