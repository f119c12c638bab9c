package store

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// TestTableCopy restarts a partition after each new row. The first write must delete the second copy of the rows that release 0.2.0 has stored.
func TestTableCopy(t *testing.T) {
	schema := record.Schema{{Name: "id", Type: record.BigInt}}
	state, codec, saved := memStore(t), NewCodec(plan.TableRows(1, "t", schema, []int{0})), &internalv1.TargetProgress{}
	prefix := func(space byte) []byte { return storage.StateKey(1, 1, space, nil) }
	var keys [][]byte
	for i := range 3 {
		if i == 1 {
			b := state.NewBatch()
			b.Set(append(prefix(storage.SpaceRows), keys[0]...), nil)
			if err := state.Commit(b, false); err != nil {
				t.Fatal(err)
			}
			b.Close()
		}
		p := New(Options{Store: state, Last: true, Codec: codec, Prefix: prefix})
		p.SetLimit(1 << 20)
		_, err := p.Restore(saved, 0)
		tick, row := ids.Tick(i+1), record.NewDelta(schema, 1)
		row.Cols[0].AppendInt(int64(i))
		row.N, keys = 1, append(keys, record.AppendOrdered(nil, &row.Cols[0], 0))
		err = errors.Join(err, p.State().Set(append([]byte{1}, keys[i]...), record.AppendRow(nil, row, []int{0}, 0)), p.Apply(tick, row, false))
		b := state.NewBatch()
		p.Write(b)
		p.Describe(saved)
		if err := errors.Join(err, state.Commit(b, false), p.Release()); err != nil {
			t.Fatal(err)
		}
		b.Close()

		if found, err := p.Points(tick, keys, false); err != nil || found.now.N != len(keys) || saved.Rows != int64(len(keys)) {
			t.Fatalf("tick %d: found %+v and counted %d rows: %v", tick, found, saved.Rows, err)
		}
		it, err := state.Iter(storage.PrefixRange(prefix(storage.SpaceRows)))
		if err != nil {
			t.Fatal(err)
		}
		stored := 0
		for ok := it.First(); ok; ok = it.Next() {
			stored++
		}
		if err := it.Close(); err != nil || stored > 0 {
			t.Fatalf("tick %d: the copy still has %d rows: %v", tick, stored, err)
		}
	}
}
