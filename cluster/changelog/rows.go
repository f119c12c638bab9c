package changelog

import (
	"encoding/json"

	"github.com/millrace/millrace/record"
)

// rows turns a view's rows into keys and values: the key as a table's records have it, the value as a JSON object or a protobuf message.
type rows struct {
	columns  record.Schema
	shown    []int    // of the columns, those that people see
	names    [][]byte // of these, as JSON, with what comes before the value
	key      []int
	keyed    bool          // else all rows stay, and have no key
	expires  bool          // the view has a retention
	expiry   int           // the column in whose order its rows expire; -1 if there is none
	protobuf *protobufRows // nil: the values are JSON

	parts []record.Value
}

func newRows(from Source) *rows {
	r := &rows{columns: from.Columns, key: from.Plan.Key, keyed: from.Plan.Key != nil, expires: from.Plan.Retention > 0, expiry: -1}
	if column, _, ok := from.Plan.ExpiryColumn(); ok && r.expires {
		r.expiry = column
	}
	var shown record.Schema
	shown, r.shown = from.Columns.Shown()
	r.protobuf = newProtobufRows(from, shown)
	for i, f := range shown {
		lead := byte(',')
		if i == 0 {
			lead = '{'
		}
		r.names = append(r.names, append(appendString([]byte{lead}, []byte(f.Name)), ':'))
	}
	return r
}

// appendString appends a JSON string.
func appendString(dst, text []byte) []byte {
	return record.AppendJSONValue(dst, record.Value{Type: record.Text, Bytes: text})
}

// HasLog tells whether a view's changes can be a log: a row that goes must have a key by which to say so.
func HasLog(from Source) bool { return from.Plan.Key != nil || from.Plan.IsAppendOnly() }

// appendKey appends the key of row i; of a view without one nothing.
func (r *rows) appendKey(dst []byte, d *record.Delta, i int) []byte {
	if !r.keyed {
		return dst
	}
	r.parts = r.parts[:0]
	null := false
	for _, c := range r.key {
		v := d.Cols[c].Value(i)
		null = null || v.Null
		r.parts = append(r.parts, v)
	}
	if !null && len(r.parts) > 0 {
		return record.AppendKey(dst, r.parts)
	}
	// A group by NULL, or one row for all: a JSON array, as of several columns, which no text of one column should look like.
	dst = append(dst, '[')
	for k, v := range r.parts {
		if k > 0 {
			dst = append(dst, ',')
		}
		if v.Null {
			dst = append(dst, "null"...)
			continue
		}
		dst = appendString(dst, record.AppendTextValue(nil, v))
	}
	return append(dst, ']')
}

// appendValue appends the value of row i. If the message cannot hold the row, it returns nil and the reason.
func (r *rows) appendValue(dst []byte, d *record.Delta, i int) ([]byte, error) {
	if r.protobuf != nil {
		r.parts = r.parts[:0]
		for _, c := range r.shown {
			r.parts = append(r.parts, d.Cols[c].Value(i))
		}
		return r.protobuf.append(dst, r.parts)
	}
	for n, c := range r.shown {
		dst = append(dst, r.names[n]...)
		dst = r.columns[c].AppendJSON(dst, d.Cols[c].Value(i))
	}
	if len(r.shown) == 0 {
		dst = append(dst, '{')
	}
	return append(dst, '}'), nil
}

// expiryOf returns the column by which a row expires, from the row's value.
func (r *rows) expiryOf(value []byte) (record.Value, bool) {
	field := r.columns[r.expiry]
	if r.protobuf != nil {
		return r.protobuf.read(field, value)
	}
	var members map[string]json.RawMessage
	var text string
	if json.Unmarshal(value, &members) != nil || json.Unmarshal(members[field.Name], &text) != nil {
		return record.Value{}, false
	}
	at, err := record.ParseText(field.Type, text)
	return at, err == nil
}

// change is what becomes of a key in a tick.
type change struct {
	key, value []byte // no value: the row has gone
	problem    error  // why a row has no value
	times      int    // of rows without a key
}

// changes returns what a tick's delta does to each key.
func (r *rows) changes(d *record.Delta) []change {
	var out []change
	at := map[string]int{}
	for i := range d.N {
		weight := d.Weight(i)
		if !r.keyed {
			if weight > 0 { // none goes
				value, problem := r.appendValue(nil, d, i)
				out = append(out, change{value: value, problem: problem, times: int(weight)})
			}
			continue
		}
		key := r.appendKey(nil, d, i)
		k, seen := at[string(key)]
		if !seen {
			k = len(out)
			at[string(key)] = k
			out = append(out, change{key: key, times: 1})
		}
		if weight > 0 {
			out[k].value, out[k].problem = r.appendValue(nil, d, i)
		}
	}
	return out
}
