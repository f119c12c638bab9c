package txn

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// recordOverhead is the approximate memory of a record besides its value, in bytes.
const recordOverhead = 100

// Insert runs INSERT into a stream or table.
func (wr *Writer) Insert(ctx context.Context, st *syntax.Insert, out result.Output) (string, error) {
	if err := wr.tc.Writable("INSERT"); err != nil {
		return "", err
	}
	if t := wr.reader.templateOf(ctx, st); t != nil && t.Change().Table.Kind == syntax.ObjectTable {
		return wr.Change(ctx, st, out)
	}
	ch, err := resolve.Plan(ctx, wr.names, func(c sql.Catalog) (*dml.Change, error) { return dml.PlanInsert(st, c) })
	if err != nil {
		return "", err
	}
	if ch.Table.Kind == syntax.ObjectTable {
		return wr.Change(ctx, st, out)
	}
	if err := wr.tc.commitBeforeView(ctx, ch.Plan); err != nil {
		return "", err
	}
	snap, err := wr.reader.Snapshot(ctx, withPolicyReads(withReturning(ch), ch))
	if err != nil {
		return "", err
	}
	wr.tc.tx.noteRead(ch.Plan, snap)
	enc, err := formats.NewEncoder(ch.Table.Stream)
	if err != nil {
		return "", err
	}
	generated, err := dml.PlanGenerated(ch.Table) // not stored, but checked and returned
	if err != nil {
		return "", err
	}
	enc.Tick, _ = wr.engine.leader.LastTick()
	var records []*millracev1.Record
	memory := wr.engine.memory.Begin(ctx)
	defer memory.End()
	returned := &returnedRows{ch: ch, tick: snap.Tick, memory: memory}
	unchecked := record.NewDelta(ch.Table.Columns, 0)
	err = wr.engine.gateway.Query(ctx, ch.Plan, snap, func(d *record.Delta) error {
		d, err := generate(generated, ch.Table.Name, d)
		if err == nil && ch.Inserted != nil {
			err = memory.Add(d.Bytes())
		}
		if err != nil {
			return err
		}
		for i := range d.N {
			if ch.Inserted != nil {
				unchecked.AppendRow(d, i, 1)
			}
			value, err := enc.Encode(nil, d, i)
			if err != nil {
				return err
			}
			if err := memory.Add((int64(len(value)) + recordOverhead) * d.Weight(i)); err != nil {
				return err
			}
			for range d.Weight(i) {
				records = append(records, &millracev1.Record{Value: value})
			}
		}
		return returned.inserted(d)
	})
	if err == nil {
		err = wr.checkPolicies(ctx, ch.Inserted, snap, unchecked, nil)
	}
	if err != nil {
		return "", err
	}
	if snap.Reads != nil && wr.tc.tx.status == txIdle {
		if again, err := wr.appendSerialized(ctx, ch.Table.Stream, records, snap); again {
			return wr.Insert(ctx, st, out)
		} else if err != nil {
			return "", err
		}
	} else if err := wr.write(ctx, ch.Table.Stream, records); err != nil {
		return "", err
	}
	return fmt.Sprintf("INSERT 0 %d", len(records)), returned.send(out)
}

// withReturning returns a plan with the statement's inputs and the expressions of its RETURNING.
func withReturning(ch *dml.Change) *plan.Plan {
	if ch.Returning == nil {
		return ch.Plan
	}
	p := *ch.Plan
	p.Stages = append(p.Stages[:len(p.Stages):len(p.Stages)], plan.Stage{Ops: ch.Returning.Ops()})
	return &p
}
