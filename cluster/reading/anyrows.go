package reading

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// anyRows is what a LIMIT without ORDER BY takes of a view whose rows only come, and have no key: the first ones as they are stored, partition by partition. So it
// reads no more than these, where the least ones by the whole row would need all, and OFFSET goes on where the page before has ended.
type anyRows struct {
	schema   record.Schema
	from, to int64 // of all rows in this order, those that are wanted
	seen     int64
}

// takesAny tells whether a stage gives the first rows of a view that has them in no order.
func (pr *Partitions) takesAny(s *plan.Stage) bool {
	last := len(s.Ops) - 1
	sort := s.Ops[last].Sort
	if sort == nil || len(sort.Keys) > 0 || sort.Limit < 0 || sort.Offset != 0 {
		return false
	}
	for _, op := range s.Ops[:last] {
		if op.Kind != plan.OpProject && (op.Kind != plan.OpScan || op.Scan.Kind != plan.ScanView || op.Scan.AsOf > 0 || !pr.views.Appended(ids.StreamID(op.Scan.Object))) {
			return false
		}
	}
	return true
}

// anyRowsOf returns what a query takes, with its plan for that; nil: it is another query.
func (gw *Gateway) anyRowsOf(p *plan.Plan, snap *Snapshot) (*anyRows, *plan.Plan) {
	if len(p.Stages) != 2 || snap.Measure != nil || snap.overlaid() || !gw.local.takesAny(&p.Stages[0]) {
		return nil, nil
	}
	at := slices.IndexFunc(p.Stages[1].Ops, func(op plan.Op) bool { return op.Sort != nil })
	if at < 0 || len(p.Stages[1].Ops[at].Sort.Keys) > 0 {
		return nil, nil
	}
	cut := p.Stages[1].Ops[at].Sort
	out := *p
	out.Stages = slices.Clone(p.Stages)
	out.Stages[1].Ops = slices.Clone(p.Stages[1].Ops)
	out.Stages[1].Ops[at].Sort = &plan.Sort{Limit: -1}
	return &anyRows{schema: p.Stages[0].Ops[len(p.Stages[0].Ops)-1].Schema, from: cut.Offset, to: cut.Offset + cut.Limit}, &out
}

// gather asks the partitions one after the other until there are enough rows.
func (a *anyRows) gather(ctx context.Context, gw *Gateway, p *plan.Plan, snap *Snapshot, take func(stage int, d *record.Delta) error) error {
	type place struct {
		node ids.NodeID
		part ids.PartitionID
	}
	var places []place
	for node, parts := range snap.nodesOf(gw.catalog(), &p.Stages[0]) {
		for _, part := range parts {
			places = append(places, place{node, part})
		}
	}
	slices.SortFunc(places, func(a, b place) int { return cmp.Compare(a.part, b.part) })
	// The first one has enough as a rule: asking all at once would read from each what one gives.
	for _, at := range places {
		there := *snap
		there.nodes = map[ids.NodeID][]ids.PartitionID{at.node: {at.part}}
		err := gw.gather(ctx, p, &there, func(stage int, d *record.Delta) error {
			if page := a.cut(d); page.N > 0 {
				if err := take(stage, page); err != nil {
					return err
				}
			}
			if a.seen >= a.to {
				return errEnough
			}
			return nil
		})
		if a.seen >= a.to && (err == nil || errors.Is(err, errEnough)) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// cut returns the rows of d that are wanted.
func (a *anyRows) cut(d *record.Delta) *record.Delta {
	page := record.NewDelta(a.schema, 0)
	page.Weights = []int64{}
	for i := range d.N {
		w := d.Weight(i)
		if n := min(a.seen+w, a.to) - max(a.seen, a.from); n > 0 {
			page.AppendRow(d, i, n)
		}
		a.seen += w
	}
	return page
}
