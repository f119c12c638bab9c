package redis

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/record"
)

// maxSeen bounds the names that are remembered because SCAN may return a name twice.
const maxSeen = 100_000

var globEscaper = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`)

// scanOrphans passes to fn the keys that the sink would adopt: they belong to no sink, and hold a row of this sink under that row's name. A dropped sink leaves
// them, and nothing else would ever delete those whose rows have been deleted since.
func (s *sink) scanOrphans(fn func(names []string) error) error {
	pattern, seen := globEscaper.Replace(s.keys.Prefix())+"*", map[string]bool{}
	next := func(cursor string) (any, error) {
		return s.reader.Do("SCAN", cursor, "MATCH", pattern, "COUNT", manyKeys)
	}
	return s.scan(next, func(names []string) error {
		names, err := s.orphans(slices.DeleteFunc(names, func(name string) bool { return seen[name] }))
		if err != nil {
			return err
		}
		if len(seen) > maxSeen {
			clear(seen)
		}
		for _, name := range names {
			seen[name] = true
		}
		return fn(names)
	})
}

func (s *sink) orphans(names []string) ([]string, error) {
	calls := make([][]any, len(names))
	for i, name := range names {
		calls[i] = []any{"SISMEMBER", s.written, name}
	}
	owned, err := redis.Ints(s.reader.pipeline(calls))
	if err != nil {
		return nil, err
	}
	var strangers, shaped []*row
	for i, name := range names {
		if owned[i] == 0 {
			strangers = append(strangers, &row{name: name})
		}
	}
	contents, err := s.contents(strangers)
	if err != nil {
		return nil, err
	}
	for i, r := range strangers {
		if s.holdsOwnRow(r.name, contents[i]) {
			shaped = append(shaped, r)
		}
	}
	if err := s.findOwners(shaped); err != nil {
		return nil, err
	}
	var out []string
	for _, r := range shaped {
		if r.conflict == nil {
			out = append(out, r.name)
		}
	}
	return out, nil
}

// holdsOwnRow reports whether the sink could have written this content under this name.
func (s *sink) holdsOwnRow(name string, c content) bool {
	if _, shaped := s.identity(c); !shaped {
		return false
	}
	fields, values := c.columns(), make([]record.Value, len(s.spec.Columns))
	for _, col := range s.spec.Key {
		f := s.spec.Columns[col]
		raw, ok := fields[f.Name]
		text := string(raw)
		if !ok || s.text && text == "null" {
			values[col].Null = true
			continue
		}
		if s.text {
			_ = json.Unmarshal(raw, &text) // a number stays as it is
		}
		var err error
		if values[col], err = record.ParseText(f.Type, text); err != nil {
			return false
		}
	}
	return s.keys.Of(values) == name
}
