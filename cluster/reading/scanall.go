package reading

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// ScanAll is the plan of SELECT * FROM view.
func ScanAll(view *sql.Object) *plan.Plan {
	columns := make([]string, len(view.Columns))
	for i, f := range view.Columns {
		columns[i] = f.Name
	}
	return &plan.Plan{
		Version: plan.AdHocVersion, Output: view.Columns,
		Stages: []plan.Stage{
			{
				Ops: []plan.Op{{Kind: plan.OpScan, Schema: view.Columns, Scan: &plan.Scan{
					Kind: plan.ScanView, Object: view.ID, Name: view.Name, Columns: columns}}},
				Exchange: &plan.Exchange{Gather: true},
			},
			{Ops: []plan.Op{{Kind: plan.OpInput, Schema: view.Columns, Input: &plan.Input{Stage: 0}}}},
		},
	}
}

// AddArrivals adds the two columns of plan.Scan.Arrivals to a plan of ScanAll, and returns the position of the first.
func AddArrivals(p *plan.Plan) int {
	width := len(p.Output)
	p.Output = append(slices.Clone(p.Output), record.Field{Name: plan.ColTick, Type: record.BigInt}, record.Field{Name: plan.ColOffset, Type: record.BigInt})
	scan, input := &p.Stages[0].Ops[0], &p.Stages[1].Ops[0]
	scan.Scan.Arrivals, scan.Schema, input.Schema = true, p.Output, p.Output
	return width
}

// TimeRange returns the lowest and the highest value of a view's time column as of a tick. ok is false if the column has no value.
func (gw *Gateway) TimeRange(ctx context.Context, view *sql.Object, column int, tick ids.Tick) (lowest, highest int64, ok bool, err error) {
	narrow := &sql.Object{ID: view.ID, Name: view.Name, Columns: view.Columns[column : column+1]}
	err = gw.QueryAt(ctx, ScanAll(narrow), tick, func(d *record.Delta) error {
		for i, time := range d.Cols[0].Ints[:d.N] {
			switch {
			case d.Cols[0].Null(i):
			case ok:
				lowest, highest = min(lowest, time), max(highest, time)
			default:
				lowest, highest, ok = time, time, true
			}
		}
		return nil
	})
	return lowest, highest, ok && err == nil, err
}

// QueryAt runs a plan of ScanAll as of a tick.
func (gw *Gateway) QueryAt(ctx context.Context, p *plan.Plan, tick ids.Tick, fn func(*record.Delta) error) error {
	p.Stages[0].Ops[0].Scan.AsOf = uint64(tick)
	wait, cancel := retry.WithinDeadline(ctx, gw.cfg.StatementTimeout)
	defer cancel()
	snap, err := gw.Readable(wait, InputsOf(p), tick, 0, gw.cfg.MaxStaleness)
	if err != nil {
		return err
	}
	return gw.Query(ctx, p, snap, fn)
}
