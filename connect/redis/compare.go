package redis

import (
	"context"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/readback"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var errNotComparable = fault.New(fault.Unsupported, "a Redis stream cannot be read by key; only a sink that writes a key for each row can be compared")

// Compare implements connect.Comparer. A row whose key holds data of another writer is missing.
func (s *sink) Compare(ctx context.Context, changes []connect.Change) ([]connect.Comparison, error) {
	if s.stream != "" {
		return nil, errNotComparable
	}
	done, err := s.reader.use(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	rows := make([]*row, len(changes))
	for i := range changes {
		rows[i] = s.rowOf(&changes[i])
	}
	if err := s.inspect(rows, false); err != nil {
		return nil, explain(err, "Redis")
	}
	contents, err := s.contents(rows)
	if err != nil {
		return nil, explain(err, "Redis")
	}
	out := make([]connect.Comparison, len(rows))
	for i, r := range rows {
		found := r.exists && r.conflict == nil
		out[i] = connect.Comparison{Found: found, Equal: found && s.holds(contents[i], changes[i].Row), Key: r.name}
	}
	return out, nil
}

// holds reports whether the content of a key means a row.
func (s *sink) holds(c content, row []record.Value) bool {
	if s.text {
		return readback.JSONDocument(s.spec.Columns, row, c.text)
	}
	fields := 0
	for i, f := range s.spec.Columns {
		var got any
		if text, ok := c.fields[f.Name]; ok {
			got = string(text)
			fields++
		}
		if !readback.Matches(f, row[i], got) {
			return false
		}
	}
	return c.kind == "hash" && fields == len(c.fields)
}

// Keys implements connect.Comparer. It lists the keys that the sink has written or would adopt.
func (s *sink) Keys(ctx context.Context, fn func(key string) error) error {
	if s.stream != "" {
		return errNotComparable
	}
	done, err := s.reader.use(ctx)
	if err != nil {
		return err
	}
	defer done()
	list := func(names []string) error {
		calls := make([][]any, len(names))
		for i, name := range names {
			calls[i] = []any{"EXISTS", name}
		}
		exists, err := redis.Ints(s.reader.pipeline(calls))
		if err != nil {
			return err
		}
		for i, name := range names {
			if exists[i] == 0 {
				continue
			}
			if err := fn(name); err != nil {
				return callerError{err}
			}
		}
		return nil
	}
	if err := s.scanWritten(list); err != nil {
		return s.explain(err)
	}
	return s.explain(s.scanOrphans(list))
}
