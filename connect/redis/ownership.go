package redis

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// A sink overwrites or deletes an existing key only if the key holds the same row. That is so if the key is in the sink's set of written keys, or if it has
// exactly the shape of this row and no other sink has it in its set: a dropped sink leaves such keys, and its successor adopts them.

// registry is the set of the IDs of all sinks that write keys in this database.
const registry = "millrace:sink:all"

func progressKey(id string) string { return "millrace:sink:" + id }
func writtenKey(id string) string  { return progressKey(id) + ":keys" }

// content is the value of a key.
type content struct {
	kind   string            // as TYPE returns it
	text   []byte            // of a string
	fields map[string][]byte // of a hash
}

// row is a change in the form in which it is written.
type row struct {
	change   connect.Change
	name     string
	content  content // only the key's columns for a deletion
	identity string  // distinguishes rows that have the same name

	exists, owned bool
	conflict      error // the reason why the key must not be changed
}

func (s *sink) rowOf(c *connect.Change) *row {
	r := &row{change: *c, name: s.keys.Of(c.Row)}
	r.change.Row = slices.Clone(c.Row)
	for i := range r.change.Row {
		r.change.Row[i].Bytes = bytes.Clone(c.Row[i].Bytes)
	}
	if s.text {
		r.content = content{kind: "string", text: connect.AppendJSON(nil, s.spec.Columns, c.Row)}
	} else {
		r.content = content{kind: "hash", fields: map[string][]byte{}}
		for i, f := range s.spec.Columns {
			if v := c.Row[i]; !v.Null {
				r.content.fields[f.Name] = record.AppendTextValue([]byte{}, v)
			}
		}
	}
	r.identity, _ = s.identity(r.content)
	return r
}

// columns returns the fields of a hash, or the members of a string that is a JSON object.
func (c content) columns() map[string][]byte {
	if c.kind != "string" {
		return c.fields
	}
	var members map[string]json.RawMessage
	_ = json.Unmarshal(c.text, &members) // anything but an object has no members
	fields := make(map[string][]byte, len(members))
	for name, value := range members {
		fields[name] = value
	}
	return fields
}

// identity returns the key columns in a key's content. shaped is false if the sink could not have written that content.
func (s *sink) identity(c content) (identity string, shaped bool) {
	fields := c.columns()
	shaped = len(fields) > 0 && s.text == (c.kind == "string")
	for name := range fields {
		shaped = shaped && s.spec.Columns.Index(name) >= 0
	}
	var out []byte
	for _, col := range s.spec.Key {
		value, ok := fields[s.spec.Columns[col].Name]
		out = fmt.Appendf(out, "%t%q", ok, value)
	}
	return string(out), shaped
}

// mayCollide reports whether another row can have the same name: with several key columns, or because both NULL and the empty text appear as nothing.
func (s *sink) mayCollide(r *row) bool {
	v := r.change.Row[s.spec.Key[0]]
	return len(s.spec.Key) > 1 || v.Null || v.Type == record.Text && len(v.Bytes) == 0
}

// inspect sets exists, owned and conflict from the state of Redis. If replace is set, the sink's own keys never conflict.
func (s *sink) inspect(rows []*row, replace bool) error {
	calls := make([][]any, 0, 2*len(rows))
	for _, r := range rows {
		calls = append(calls, []any{"EXISTS", r.name}, []any{"SISMEMBER", s.written, r.name})
	}
	answers, err := redis.Ints(s.reader.pipeline(calls))
	if err != nil {
		return err
	}
	var suspects, strangers []*row
	for i, r := range rows {
		r.exists, r.owned = answers[2*i] == 1, answers[2*i+1] == 1
		if r.exists && (!r.owned || !replace && s.mayCollide(r)) {
			suspects = append(suspects, r)
		}
	}
	contents, err := s.contents(suspects)
	if err != nil {
		return err
	}
	for i, r := range suspects {
		identity, shaped := s.identity(contents[i])
		switch {
		case contents[i].kind == "none":
		case r.owned:
			if shaped && identity != r.identity {
				r.conflict = collision(r.name)
			}
		case !shaped || identity != r.identity:
			r.conflict = fmt.Errorf("key %.200q holds a %s that this sink did not write; delete that key and run ALTER SINK ... RESYNC, or use another key_format", r.name, contents[i].kind)
		default:
			strangers = append(strangers, r)
		}
	}
	return s.findOwners(strangers)
}

func collision(name string) error {
	return fmt.Errorf("key %.200q already holds another row; use a key_format with all key columns and with separators that their values do not contain", name)
}

// findOwners sets conflict for the keys that another sink has written.
func (s *sink) findOwners(rows []*row) error {
	if len(rows) == 0 {
		return nil
	}
	others, err := redis.Strings(s.reader.Do("SMEMBERS", registry))
	if err != nil {
		return err
	}
	for _, id := range others {
		calls := make([][]any, len(rows))
		for i, r := range rows {
			calls[i] = []any{"SISMEMBER", writtenKey(id), r.name}
		}
		owns, err := redis.Ints(s.reader.pipeline(calls))
		if err != nil {
			return err
		}
		for i, r := range rows {
			if owns[i] == 1 && id != s.spec.ID {
				r.conflict = fmt.Errorf("key %.200q belongs to sink %s; use another key_format, or drop that sink (if its cluster is gone: DEL %s) and run ALTER SINK ... RESYNC",
					r.name, id, writtenKey(id))
			}
		}
	}
	return nil
}

// contents reads the keys of rows. Only the type is read of a key that has another type than the sink writes.
func (s *sink) contents(rows []*row) ([]content, error) {
	read := "HGETALL"
	if s.text {
		read = "GET"
	}
	calls := make([][]any, 0, 2*len(rows))
	for _, r := range rows {
		calls = append(calls, []any{"TYPE", r.name}, []any{read, r.name})
	}
	answers, err := s.reader.pipeline(calls)
	if err != nil {
		return nil, err
	}
	out := make([]content, len(rows))
	for i := range out {
		c := &out[i]
		if c.kind, err = redis.String(answers[2*i], nil); err != nil {
			return nil, err
		}
		switch answer := answers[2*i+1].(type) {
		case []byte:
			c.text = answer
		case []any:
			pairs, _ := redis.ByteSlices(answer, nil) // HGETALL returns nothing but strings
			c.fields = map[string][]byte{}
			for k := 0; k+1 < len(pairs); k += 2 {
				c.fields[string(pairs[k])] = pairs[k+1]
			}
		case redis.Error:
			if !strings.HasPrefix(string(answer), "WRONGTYPE") {
				return nil, answer
			}
		}
	}
	return out, nil
}
