package formatfn

import (
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow/expr/exprtest"
	"github.com/millrace/millrace/record"
)

func FuzzTimeFormat(f *testing.F) {
	for _, p := range exprtest.TimePatterns {
		f.Add(p, int64(1_700_000_000_123_456))
		f.Add(p, int64(record.MinTimestamp))
	}
	f.Fuzz(func(t *testing.T, pattern string, at int64) {
		if at < record.MinTimestamp {
			return
		}
		var tf timeFormat
		tf.set([]byte(pattern))
		out, err := tf.append(nil, at)
		if err != nil {
			t.Fatal(err)
		}
		if utf8.ValidString(pattern) && !utf8.Valid(out) {
			t.Fatalf("%q gives %q", pattern, out)
		}
		// A pattern that was seen before gives the same.
		tf.set([]byte("YYYY"))
		tf.set([]byte(pattern))
		if again, _ := tf.append(nil, at); string(again) != string(out) {
			t.Fatalf("%q gives %q, then %q", pattern, out, again)
		}
	})
}
