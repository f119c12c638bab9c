package txn

import (
	"context"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

// rowMove is a change of a row's primary key. It deletes one record and adds another, possibly in another partition.
type rowMove struct {
	from, to []byte // the old and the new record key
	value    []byte
	was      *record.Delta // the old row
	wasAt    int
	is       *record.Delta // the new row
	isAt     int
}

// move computes the records of rows whose keys change. A key is free if the same statement moves its row away, as in SET id = id + 1. written has
// the keys of all rows that the statement changes or inserts.
func (c *changeStatement) move(ctx context.Context, snap *reading.Snapshot, out map[ids.PartitionID]*write, moves []rowMove, written map[string]bool) error {
	if len(moves) == 0 {
		return nil
	}
	if len(c.key) == 1 && c.ch.Table.Stream.Columns[c.key[0]].Identity == millracev1.Identity_IDENTITY_ALWAYS {
		name := c.ch.Table.Columns[c.key[0]].Name
		return fault.SQL(fault.Invalid, "428C9", "column %q can only be updated to DEFAULT: it is an identity column defined as GENERATED ALWAYS", name)
	}
	left := make(map[string]*rowMove, len(moves))
	for i := range moves {
		left[string(moves[i].from)] = &moves[i]
	}
	taken := make(map[string]bool, len(moves))
	unknown, keys := record.NewDelta(c.ch.Table.Columns, 0), [][]byte(nil) // new keys that must be looked up
	for i := range moves {
		m := &moves[i]
		if taken[string(m.to)] || written[string(m.to)] && left[string(m.to)] == nil {
			return c.duplicate(KeyText(c.ch.Table, m.is, m.isAt, c.key))
		}
		if taken[string(m.to)] = true; left[string(m.to)] == nil {
			unknown.AppendRow(m.is, m.isAt, 1)
			keys = append(keys, m.to)
		}
	}
	known, err := c.existing(ctx, snap, unknown, keys, false)
	if err != nil {
		return err
	}
	for i, key := range keys {
		if _, exists := known.At[string(key)]; exists {
			return c.duplicate(KeyText(c.ch.Table, unknown, i, c.key))
		}
	}
	at := func(key []byte) *write { return writeOf(out, ring.Partition(key, c.partitions)) }
	for i := range moves {
		m := &moves[i]
		if !taken[string(m.from)] {
			c.put(at(m.from), m.from, nil, m.was, m.wasAt, nil, 0)
		}
		if before := left[string(m.to)]; before != nil {
			c.put(at(m.to), m.to, m.value, before.was, before.wasAt, m.is, m.isAt)
		} else {
			c.put(at(m.to), m.to, m.value, nil, 0, m.is, m.isAt)
		}
	}
	return nil
}
