package formats

import (
	"bytes"
	"slices"
	"testing"
)

// FuzzSplitPlain compares the fast path for the keys of tombstones with the JSON parser.
func FuzzSplitPlain(f *testing.F) {
	for _, key := range []string{`["1","2"]`, `["",""]`, `["1"]`, `["1", "2"]`, `["a\"","b"]`, `["é","b"]`, `["1","2"]]`, `["1","2"`, `["1",2]`, `["1""2"]`, `[]`, `["`, "[\"\n\"]"} {
		f.Add([]byte(key))
	}
	f.Fuzz(func(t *testing.T, key []byte) {
		got := splitPlain(nil, key)
		if got == nil {
			if string(key) == `["1","2"]` {
				t.Fatal("a plain key is left to the JSON parser")
			}
			return
		}
		if want := (&tableKey{key: make([]int, len(got))}).splitJSON(key); !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("%q has the parts %q, want %q", key, got, want)
		}
	})
}
