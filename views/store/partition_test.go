package store

import (
	"testing"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

func TestDroppedRowsLeaveTheSize(t *testing.T) {
	schema := record.Schema{{Name: "n", Type: record.BigInt}}
	for _, layout := range []rowLayout{appended, weighted} {
		state := memStore(t)
		p := New(Options{
			Store: state, Codec: &Codec{layout: layout, schema: schema, changes: schema, all: []int{0}},
			Prefix: func(space byte) []byte { return storage.StateKey(1, 1, space, nil) },
		})
		d := record.NewDelta(schema, 0)
		for d.N = 0; d.N < 1000; d.N++ {
			d.Cols[0].AppendInt(int64(d.N))
		}
		if err := p.ApplyHistory(1, d); err != nil {
			t.Fatal(err)
		}
		b := state.NewBatch()
		p.Write(b)
		before := p.StoredBytes()
		p.DropRows(b)
		if before == 0 || p.StoredBytes() != 0 {
			t.Errorf("layout %v: %d bytes with the rows, and %d without them", layout, before, p.StoredBytes())
		}
		b.Close()
		if err := p.Release(); err != nil {
			t.Fatal(err)
		}
	}
}
