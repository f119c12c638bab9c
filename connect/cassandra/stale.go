package cassandra

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// keysPerPass is about the number of key hashes, of 8 bytes each, that deleteOthers holds at once. Larger tables take several passes.
const keysPerPass = 4 << 20

// deleteOthers deletes the rows that a Whole commit of a number of rows lacks. Deleting everything older than the commit would be simpler, but would also
// erase the columns that other applications keep in the sink's rows.
func (s *sink) deleteOthers(ctx context.Context, c *connect.Commit, rows int) error {
	first := s.query("SELECT " + s.table.names(s.table.key, "", ", ") + " FROM " + s.table.name + " LIMIT 1").IterContext(ctx)
	columns := first.Columns()
	if err := first.Close(); err != nil {
		return explain(err, "cannot read %s", s.table.name)
	}
	seed, passes := maphash.MakeSeed(), uint64(rows/keysPerPass+1)
	for pass := range passes {
		var kept []uint64
		for change, err := range c.Changes {
			if err != nil {
				return err
			}
			if key := s.encodeKey(change, columns); key != nil && hashKey(seed, key)%passes == pass {
				kept = append(kept, hashKey(seed, key))
			}
		}
		slices.Sort(kept)
		err := s.deleteWhere(ctx, c, func(key []cell) bool {
			hash := hashKey(seed, key)
			_, found := slices.BinarySearch(kept, hash)
			return hash%passes == pass && !found
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// encodeKey returns nil for a key that the table cannot store.
func (s *sink) encodeKey(change *connect.Change, columns []gocql.ColumnInfo) []cell {
	values, err := s.table.values(change, s.table.key)
	if err != nil {
		return nil
	}
	key := make([]cell, len(values))
	for i, v := range values {
		if key[i].data, err = gocql.Marshal(columns[i].TypeInfo, v); err != nil {
			return nil
		}
	}
	return key
}

func hashKey(seed maphash.Seed, key []cell) uint64 {
	hash := uint64(0)
	for _, c := range key {
		hash = maphash.Comparable(seed, [2]uint64{hash, maphash.Bytes(seed, c.data)})
	}
	return hash
}

// deleteWhere deletes the rows whose keys match. The deletions are older than the commit's rows, so a key that is stored in another spelling keeps its row.
func (s *sink) deleteWhere(ctx context.Context, c *connect.Commit, match func(key []cell) bool) error {
	w := newWriter(ctx, s, c, int64(c.Tick)-1)
	err := s.scanKeys(ctx, s.table.names(s.table.key, "", ", "), func(key []cell) error {
		if !match(key) {
			return nil
		}
		values := make([]any, len(key))
		for i, c := range key {
			values[i] = c
		}
		if !w.send([]bound{{statement: s.table.remove, values: values}}) {
			return errors.New("a deletion has failed") // wait returns the cause
		}
		return nil
	})
	if failed := w.wait(); failed != nil {
		return failed
	}
	if err == nil && w.refusals.Any() {
		return fault.New(fault.Invalid, "Cassandra rejected the deletion of old rows of %s", s.table.name)
	}
	return err
}
