package httpsql

import (
	"testing"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Whatever a URL contains, its statement reads one relation, and its names add no clause.
func FuzzSubscribeURL(f *testing.F) {
	f.Add("feed", "reader=7&_numbers=string", "12")
	f.Add(`s.feed") --`, `a%22+OR+%22b=1&%5C=2`, "")
	f.Add("", "a=feed&a.reader=7&b=s.%22", "")
	f.Add("s.", "=1", "-1")
	f.Fuzz(func(t *testing.T, name, query, lastEventID string) {
		req, err := parseSubscribe(name, query, lastEventID, false)
		if err != nil {
			return
		}
		view := req.views[len(req.views)-1]
		text := req.statement(view, func(schema string) bool { return schema == "s" })
		parsed, err := parser.Parse(text)
		if err != nil {
			return
		}
		st := parsed[0].(*syntax.Subscribe)
		if len(parsed) != 1 || len(st.Query.From) != 1 || (st.Query.Where == nil) != (len(view.columns) == 0) || st.AfterTick != req.after {
			t.Fatalf("the URL has changed the structure of %s", text)
		}
	})
}

func FuzzRequest(f *testing.F) {
	f.Add([]byte(`{"query": "SELECT $1", "params": [null, 1e400, "a", [[1], ["\\", null]], {"k": true}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		req, err := parseRequest(body)
		if err != nil {
			return
		}
		for _, raw := range req.Params {
			for _, typ := range []record.Type{record.BigInt, record.JSONB, record.ArrayOf(record.Text)} {
				if v, err := parameter(raw, record.Field{Type: typ}, nil); err == nil && v.Type != typ {
					t.Fatalf("%s as %s has the type %s", raw, typ, v.Type)
				}
			}
		}
	})
}
