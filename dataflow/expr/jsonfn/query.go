package jsonfn

import (
	"bytes"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/textfn"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// jsonQueryImpls is JSON_VALUE, JSON_QUERY and JSON_EXISTS.
var jsonQueryImpls = func() map[string]kernel.Impl {
	results := map[string]jsonResult{"json_path_found": nil, "json_path_value": (*jsonQuery).scalar, "json_path_query": (*jsonQuery).json}
	out := map[string]kernel.Impl{}
	for _, f := range plan.Functions() {
		if result, ok := results[f.Name]; ok {
			text := f.Args[0] == record.Text
			out[f.Signature()] = kernel.Impl{New: func() kernel.Func { return (&jsonQuery{result: result, text: text, path: pathCaller{zones: true}}).run }}
		}
	}
	return out
}()

// jsonResult makes a value of type t of what a path found, which is something.
type jsonResult func(q *jsonQuery, found []pathValue, t record.Type) (record.Value, error)

// jsonQuery follows PostgreSQL's ExecEvalJsonExprPath: what goes wrong with the document, the steps of the path or the result's type
// is an error that ON ERROR is for; a text that is no path and a variable that isn't there are errors in any case.
type jsonQuery struct {
	result jsonResult // nil: only whether there is something is asked
	text   bool       // the document is a text, which may be no JSON
	path   pathCaller
	how    plan.JSONQuery
	said   string // how as text
	buf    []byte
	parser record.JSONBParser
	read   []byte // the document, of a text
	locale *record.Locale
}

// The arguments; see plan's jsonQueryFunctions.
const (
	queryDocument = iota
	queryPath
	queryVars
	queryHow
	queryOnEmpty
	queryOnError
)

var (
	errQueryEmpty   = fault.SQL(fault.Invalid, "22035", "no SQL/JSON item found for specified path")
	errValueMany    = fault.SQL(fault.Invalid, "22034", "JSON path expression in JSON_VALUE must return single scalar item")
	errValueScalar  = fault.SQL(fault.Invalid, "2203F", "JSON path expression in JSON_VALUE must return single scalar item")
	errQueryMany    = fault.SQL(fault.Invalid, "22034", "JSON path expression in JSON_QUERY must return single item when no wrapper is requested; use WITH WRAPPER")
	errQueryNoArray = fault.SQL(fault.Invalid, "22P02", "expected JSON array")
)

func (q *jsonQuery) run(c *kernel.Call) {
	q.locale = c.Locale
	for i := range c.N {
		if c.Faults().Overflowed() || c.Args[queryDocument].Null(i) || c.Args[queryPath].Null(i) {
			c.Put(i, record.Value{Null: true}, nil)
			continue
		}
		v, err := q.row(c, i)
		c.Put(i, v, err)
	}
}

func (q *jsonQuery) row(c *kernel.Call, i int) (record.Value, error) {
	if said := kernel.BytesArg(c, queryHow, i); q.said != string(said) {
		how, ok := plan.ParseJSONQuery(string(said))
		if !ok {
			return record.Value{}, kernel.BadPlan("unknown clauses of a JSON query: %s", said)
		}
		q.how, q.said = how, string(said)
	}
	if err := q.path.start(c.Args[:queryHow], i, nil); err != nil {
		return record.Value{}, err
	}
	q.path.run.throw = q.how.ErrorOnError
	instead := func(arg int) record.Value { return c.Args[arg].Col.Value(i & c.Args[arg].Mask) }
	onError := func(err error) (record.Value, error) {
		if q.how.ErrorOnError {
			return record.Value{}, err
		}
		return instead(len(c.Args) - 1), nil
	}
	doc := kernel.BytesArg(c, queryDocument, i)
	if q.text {
		var err error
		if q.read, err = q.parser.Append(q.read[:0], doc); err != nil {
			return onError(err)
		}
		if doc = q.read; cap(q.read) > buffer.KeptBytes {
			q.read = nil
		}
	}
	if q.result == nil {
		s, err := q.path.run.over(q.path.path, doc, nil)
		if err != nil || s != pathFailed {
			return record.Value{Int: int64(kernel.BoolToInt(s == pathFound))}, err
		}
		return onError(nil)
	}
	found, s, err := q.path.find(doc)
	switch {
	case err != nil:
		return record.Value{}, err
	case s == pathFailed:
		return onError(nil)
	case len(found) == 0 && q.how.ErrorOnEmpty:
		return record.Value{}, errQueryEmpty
	case len(found) == 0:
		return instead(queryOnEmpty), nil
	}
	v, err := q.result(q, found, c.Out.Type)
	if err == nil && !v.Null {
		err = q.fit(&v)
	}
	if err != nil {
		return onError(err)
	}
	return v, nil
}

// fit makes v what the clause RETURNING declares, as a cast does.
func (q *jsonQuery) fit(v *record.Value) (err error) {
	if as := q.how.As; (as.Kind == record.DeclaredVarchar || as.Kind == record.DeclaredChar) && !v.Type.IsArray() {
		if as.Size > 0 {
			v.Bytes = v.Bytes[:textfn.RuneOffset(v.Bytes, int64(as.Size))]
		}
		if as.Kind == record.DeclaredChar {
			v.Bytes = bytes.TrimRight(v.Bytes, " ")
		}
		return nil
	}
	q.buf, err = q.how.As.Fit(q.buf[:0], v)
	return err
}

// scalar is the result of JSON_VALUE: a scalar's text, read as one of t.
func (q *jsonQuery) scalar(found []pathValue, t record.Type) (record.Value, error) {
	item := found[0]
	kind := item.kind()
	switch {
	case len(found) > 1:
		return record.Value{}, errValueMany
	case kind == '{' || kind == '[':
		return record.Value{}, errValueScalar
	case kind == 'n':
		return record.Value{Type: t, Null: true}, nil
	}
	text := item.json
	switch {
	case t == record.JSONB:
		return record.Value{Type: t, Bytes: item.appendTo(nil)}, nil
	case kind == '@':
		text = item.time.text()
	case kind == '"':
		text = unquote(text)
	case kind == 't' && t == record.Text:
		text = text[:1] // as PostgreSQL prints a boolean
	}
	if t == record.Text {
		return record.Value{Type: t, Bytes: text}, nil
	}
	return q.locale.Parse(record.Field{Type: t}, string(text))
}

// json is the result of JSON_QUERY: JSON, or what its text is as one of t.
func (q *jsonQuery) json(found []pathValue, t record.Type) (record.Value, error) {
	wrap := q.how.Wrap || q.how.WrapSeveral && len(found) > 1
	if !wrap && len(found) > 1 {
		return record.Value{}, errQueryMany
	}
	var w jsonWriter
	if wrap {
		w = openJSON(nil, '[')
	}
	for _, item := range found {
		one, err := q.path.write(nil, item)
		if err != nil {
			return record.Value{}, err
		}
		if !wrap {
			w.dst = one
			break
		}
		w.element(one)
	}
	text := w.dst
	if wrap {
		text = w.end(']')
	}
	bare := q.how.OmitQuotes && text[0] == '"'
	if bare {
		text = unquote(text)
	}
	switch {
	case t == record.Text || t == record.Bytea || t == record.JSONB && !bare:
		return record.Value{Type: t, Bytes: text}, nil
	case bare:
	case text[0] == 'n':
		return record.Value{Type: t, Null: true}, nil
	case t.IsArray() && text[0] != '[':
		return record.Value{}, errQueryNoArray
	case t.IsArray() && t.Elem() == record.JSONB:
		text = appendArrayOfJSON(nil, text)
	case t.IsArray():
		text = appendAsArray(nil, text)
	}
	return q.locale.Parse(record.Field{Type: t}, string(text))
}

// appendArrayOfJSON appends the text of a jsonb[] of a JSON array's elements.
func appendArrayOfJSON(dst, v []byte) []byte {
	dst = append(dst, '{')
	eachElement(v, func(e []byte) bool {
		if e[0] == 'n' {
			dst = append(dst, "NULL,"...)
		} else {
			dst = append(record.AppendArrayElement(dst, e), ',')
		}
		return true
	})
	return append(bytes.TrimSuffix(dst, []byte(",")), '}')
}
