package tree

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// EXISTS and IN in an expression are normally computed by counting the subquery's rows. With state_ttl they must mean the same as
// in WHERE: records are paired within the TTL, and the result stays.

// pairsByTTL reports whether a subquery that is applied to r needs splitByExistence.
func (a *Analysis) pairsByTTL(r *Rel, p *Subquery) bool {
	return a.View.StateTTL > 0 && p.Rel.Kind == RelAggregate && p.Rel.Agg.Existence && p.Rel.Free() && !r.Free() && r.ReadsRecords() && a.AppendOnly(r)
}

// splitByExistence returns the union of a semi-join, whose rows have the count 1, and an anti-join, whose rows have the count 0.
func (a *Analysis) splitByExistence(r *Rel, p *Subquery) (*Rel, error) {
	out := &Rel{Kind: RelUnion, Branches: &BranchesRel{Kind: syntax.SetUnion, All: true, Cols: append(Unique(r.Outs()), p.ID)}}
	for _, twice := range []*Rel{r, p.Rel} {
		twice.Walk(func(r *Rel) {
			if r.Kind == RelShared {
				r.Shared.Def.Uses++
			}
		})
	}
	for count, kind := range []plan.JoinKind{plan.JoinAnti, plan.JoinSemi} {
		joined, err := a.applySubquery(r.Copied(), &Subquery{Rel: p.Rel.In[0].Copied(), Kind: kind, Pos: p.Pos})
		if err != nil {
			return nil, err
		}
		id := a.NewColumn("count", record.BigInt)
		out.In = append(out.In, Extend(joined, Item{id, BigInt(int64(count), p.Pos)}))
		out.Branches.From = append(out.Branches.From, append(Unique(r.Outs()), id))
	}
	return out, nil
}

// ReadsRecords reports whether the tree reads a stream or an append-only view.
func (r *Rel) ReadsRecords() (found bool) {
	r.Walk(func(r *Rel) {
		switch {
		case found:
		case r.Kind == RelShared:
			found = r.Shared.Def.Rel.ReadsRecords()
		case r.Kind == RelScan:
			found = r.Scan.Kind == plan.ScanStream || r.Scan.Object.Plan != nil && r.Scan.Object.Plan.IsAppendOnly()
		}
	})
	return found
}
