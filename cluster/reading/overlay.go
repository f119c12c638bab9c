package reading

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// Overlay is what a transaction has written and not committed: its reads see it as one more partition, whose rows stand before the stored ones of the same keys.
// It doesn't change while it is read.
type Overlay interface {
	Empty() bool
	// Superseded returns which stored rows a scan leaves out; nil: none.
	Superseded(scan *plan.Scan) *SupersededRows
	// LeftOut is the same for another node: the keys that the scan may be about; nil: none.
	LeftOut(scan *plan.Scan) *internalv1.SupersededRows
	// Reader returns what feeds a scan with the rows that were written; nil: none of what it scans were.
	Reader(scan *plan.Scan) func(context.Context, *PartitionScan) error
}

// overlaid tells whether the snapshot is of a transaction that has written something.
func (snap *Snapshot) overlaid() bool { return snap.Own != nil && !snap.Own.Empty() }

// SupersededRows tells a scan which stored rows a transaction has changed.
type SupersededRows struct {
	Columns []string // of the table, that make the key of a record
	Has     func(key []byte) bool
}

// supersededFrom is what another node has asked to leave out; nil: nothing.
func supersededFrom(r *internalv1.SupersededRows) *SupersededRows {
	if len(r.GetKeys()) == 0 {
		return nil
	}
	keys := make(map[string]bool, len(r.Keys))
	for _, k := range r.Keys {
		keys[string(k)] = true
	}
	return &SupersededRows{Columns: r.KeyColumns, Has: func(key []byte) bool { return keys[string(key)] }}
}

// drop returns rows of a table, whose columns are all that it has, without those that are superseded.
func (r *SupersededRows) drop(d *record.Delta, schema record.Schema) *record.Delta {
	if r == nil {
		return d
	}
	var stale []int
	var key []byte
	values, at := make([]record.Value, len(r.Columns)), make([]int, len(r.Columns))
	for k, name := range r.Columns {
		at[k] = schema.Index(name)
	}
	for i := range d.N {
		for k, col := range at {
			values[k] = d.Cols[col].Value(i)
		}
		if key = record.AppendKey(key[:0], values); r.Has(key) {
			stale = append(stale, i)
		}
	}
	if len(stale) == 0 {
		return d
	}
	out := record.NewDelta(schema, d.N-len(stale))
	for i := range d.N {
		if len(stale) > 0 && stale[0] == i {
			stale = stale[1:]
			continue
		}
		out.AppendRow(d, i, d.Weight(i))
	}
	return out
}

// superseded returns which stored rows a scan here leaves out; nil: none.
func (snap *Snapshot) superseded(scan *plan.Scan) *SupersededRows {
	if snap.left != nil || !snap.overlaid() {
		return snap.left
	}
	return snap.Own.Superseded(scan)
}

// leftOut returns which stored rows the other nodes are to leave out, by the stage that scans them.
func (gw *Gateway) leftOut(p *plan.Plan, snap *Snapshot) (map[int]*internalv1.SupersededRows, error) {
	if _, here := snap.nodes[gw.self]; !snap.overlaid() || here && len(snap.nodes) == 1 {
		return nil, nil
	}
	out, size := map[int]*internalv1.SupersededRows{}, 0
	for i := range len(p.Stages) - 1 {
		scan := p.Stages[i].Ops[LeafOf(&p.Stages[i])].Scan
		left := snap.Own.LeftOut(scan)
		if left == nil {
			continue
		}
		for _, key := range left.Keys {
			size += len(key) + 8
		}
		if limit := gw.cfg.MaxMessageBytes / 2; size > limit {
			return nil, fault.SQL(fault.TooLarge, "54000", "the transaction has changed too many rows of table %q to read it: their keys exceed the limit of %d bytes for a request between nodes; commit first", scan.Name, limit)
		}
		if len(left.Keys) > 0 {
			out[i] = left
		}
	}
	return out, nil
}

// scanOwn runs a stage of p over what the transaction has written of what the stage scans, as if that were in a partition of its own.
func (gw *Gateway) scanOwn(ctx context.Context, p *plan.Plan, number int, snap *Snapshot, emit func(*record.Delta) error) error {
	stage := &p.Stages[number]
	leaf := LeafOf(stage)
	read := snap.Own.Reader(stage.Ops[leaf].Scan)
	if read == nil {
		return nil
	}
	memory := gw.queries.Begin(ctx)
	defer memory.End()
	none := ids.PartitionID(gw.catalog().Partitions())
	return gw.local.scanInto(ctx, stage, leaf, none, snap, number, scanMemory{memory, scanBytes(memory.Limit(), p, 1)}, func(d *record.Delta) error {
		if d == nil || d.N == 0 {
			return nil
		}
		return emit(d)
	}, func(s *PartitionScan) error { return read(ctx, s) })
}
