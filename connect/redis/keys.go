package redis

import (
	"errors"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/connect"
)

// batchBytes bounds the rows that are inspected together, besides manyKeys.
const batchBytes = 4 << 20

var errEmpty = errors.New("all columns are NULL, and a Redis hash needs a field; use value = 'string'")

// writeKeys adds the commands that bring the sink's keys up to date. A commit has its deletions first, which may free a name for another row.
func (t *transaction) writeKeys(c *connect.Commit) error {
	if c.Whole {
		if err := t.deleteUnlisted(c); err != nil {
			return err
		}
	}
	var batch []*row
	size := 0
	for change, err := range c.Changes {
		if err != nil {
			return callerError{err}
		}
		batch = append(batch, t.rowOf(change))
		for _, v := range change.Row {
			size += len(v.Bytes)
		}
		if len(batch) == manyKeys || size >= batchBytes {
			if err := t.writeBatch(c, batch); err != nil {
				return err
			}
			batch, size = batch[:0], 0
		}
	}
	return t.writeBatch(c, batch)
}

func (t *transaction) writeBatch(c *connect.Commit, batch []*row) error {
	// Before a commit of all rows has taken effect anywhere, the sink's keys may hold rows that no longer exist.
	if err := t.inspect(batch, c.HasAllRows() && !t.split); err != nil {
		return err
	}
	for _, r := range batch {
		if holder, changed := t.pending[r.name]; changed {
			if r.conflict = nil; holder != "" && holder != r.identity {
				r.conflict = collision(r.name)
			}
		}
		if r.conflict == nil && !r.change.Delete && !t.text && len(r.content.fields) == 0 {
			r.conflict = errEmpty
		}
		switch {
		case r.conflict == nil:
			t.writeRow(r)
		case !r.change.Delete: // the deletion of a row that was never written has nothing to do
			if err := c.Refuse(&r.change, r.conflict); err != nil {
				return callerError{err}
			}
		}
	}
	return t.splitIfFull()
}

func (t *transaction) writeRow(r *row) {
	if r.change.Delete {
		t.deleteKey(r.name)
		return
	}
	if t.text {
		t.add("SET", r.name, r.content.text)
	} else {
		args := []any{r.name}
		for _, f := range t.spec.Columns {
			if value, ok := r.content.fields[f.Name]; ok {
				args = append(args, f.Name, value)
			}
		}
		t.add("DEL", r.name) // a column that became NULL must lose its field
		t.add("HSET", args...)
	}
	t.add("SADD", t.written, r.name)
	if t.mayCollide(r) {
		t.pending[r.name] = r.identity
	}
}

func (t *transaction) deleteKey(name string) {
	t.add("DEL", name)
	t.add("SREM", t.written, name)
	t.pending[name] = ""
}

// deleteUnlisted deletes the keys that the sink has written and a commit of all rows lacks. The commit's names are collected in Redis, to bound the node's memory.
func (t *transaction) deleteUnlisted(c *connect.Commit) error {
	if written, err := redis.Bool(t.reader.Do("EXISTS", t.written)); err != nil || !written && !c.Resync {
		return err
	}
	if err := t.list(c); err != nil {
		return err
	}
	remove := func(names []string) error {
		calls := make([][]any, len(names))
		for i, name := range names {
			calls[i] = []any{"SISMEMBER", t.listed, name}
		}
		listed, err := redis.Ints(t.reader.pipeline(calls))
		if err != nil {
			return err
		}
		for i, name := range names {
			if listed[i] == 0 {
				t.deleteKey(name)
			}
		}
		return t.splitIfFull()
	}
	if err := t.scanWritten(remove); err != nil || !c.Resync {
		return err
	}
	return t.scanOrphans(remove)
}

func (s *sink) list(c *connect.Commit) error {
	if _, err := s.reader.Do("DEL", s.listed); err != nil {
		return err
	}
	args := []any{s.listed}
	flush := func() (err error) {
		if len(args) > 1 {
			_, err = s.reader.Do("SADD", args...)
		}
		args = args[:1]
		return err
	}
	for change, err := range c.Changes {
		if err != nil {
			return callerError{err}
		}
		if args = append(args, s.keys.Of(change.Row)); len(args) > manyKeys {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// scanWritten passes the names of the sink's keys to fn. A name is repeated only if the set shrinks during the scan.
func (s *sink) scanWritten(fn func(names []string) error) error {
	return s.scan(func(cursor string) (any, error) { return s.reader.Do("SSCAN", s.written, cursor, "COUNT", manyKeys) }, fn)
}

func (s *sink) scan(next func(cursor string) (any, error), fn func(names []string) error) error {
	for cursor := "0"; ; {
		answer, err := redis.Values(next(cursor))
		var names []string
		if err == nil {
			_, err = redis.Scan(answer, &cursor, &names)
		}
		if err == nil {
			err = fn(names)
		}
		if err != nil || cursor == "0" {
			return err
		}
	}
}
