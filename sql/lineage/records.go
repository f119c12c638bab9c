package lineage

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// maxRemembered bounds the records that a statement remembers, so that it returns them once although several scans read their relation.
const maxRemembered = 1_000_000

// records are the rows of a scan of a stream or table that the selected rows at the top of a path come from.
type records struct {
	view      *view
	path      path
	scan      *tree.Rel
	selection selection
	surplus   string // as in descent
}

func (r *records) input() *bind.Input { return r.view.inputs.Of(r.scan) }

// emitRecords returns the records of all scans, one relation after another.
func (s *Statement) emitRecords(found []*records, emit func(*record.Delta) error) (count int64, err error) {
	for len(found) > 0 {
		id := found[0].input().Object.ID
		var scans []*records
		found = slices.DeleteFunc(found, func(r *records) bool {
			if r.input().Object.ID == id {
				scans = append(scans, r)
			}
			return r.input().Object.ID == id
		})
		// A superset comes last, so that the warning is sent only if it adds a record.
		slices.SortStableFunc(scans, func(x, y *records) int { return cmp.Compare(min(len(x.surplus), 1), min(len(y.surplus), 1)) })
		w := &recordWriter{s: s, emit: emit, count: count}
		if len(scans) > 1 {
			w.seen = map[string]struct{}{}
		}
		for _, r := range scans {
			if err := w.write(r); err != nil || w.cut {
				return w.count, err
			}
		}
		count = w.count
	}
	return count, nil
}

// recordWriter returns the records of one relation.
type recordWriter struct {
	s     *Statement
	emit  func(*record.Delta) error
	count int64               // of the whole statement
	cut   bool                // LIMIT has omitted a record
	seen  map[string]struct{} // nil if no record can come twice
}

func (w *recordWriter) write(r *records) error {
	p, err := r.plan(w.s.limit)
	if err != nil {
		return err
	}
	fields := Columns(w.s.st)
	out, before := record.NewDelta(fields, 0), w.count
	var key []byte
	err = w.s.run(p, func(d *record.Delta) error {
		out.Reset()
		for i := 0; i < d.N && !w.cut; i++ {
			if w.seen != nil {
				key = key[:0]
				for c := len(fields); c < len(d.Cols); c++ {
					key = record.AppendOrdered(key, &d.Cols[c], i)
				}
				if _, repeated := w.seen[string(key)]; repeated {
					continue
				}
				if w.seen[string(key)] = struct{}{}; len(w.seen) > maxRemembered {
					return errTooMuch("TRACE returns at most %d records of %q, which the view reads more than once; select fewer rows, or add LIMIT", maxRemembered, r.input().Object.Name)
				}
			}
			if w.cut = w.count == w.s.limit; w.cut {
				w.s.warn("the result is incomplete: LIMIT %d has omitted records", w.count)
				break
			}
			for c := range fields {
				out.Cols[c].AppendFrom(&d.Cols[c], i)
			}
			out.N, w.count = out.N+1, w.count+1
		}
		if out.N > 0 {
			if err := w.emit(out); err != nil {
				return err
			}
		}
		if w.cut {
			return errEnough
		}
		return nil
	})
	if w.count > before && r.surplus != "" {
		w.s.warn("the result is a superset: %s", r.surplus)
	}
	return err
}

// plan returns the plan for the result's columns, followed by those that identify a record. A stream's newest records come first.
func (r *records) plan(limit int64) (*plan.Plan, error) {
	v, in := r.view, r.input()
	shown, identity := readable(in), v.scanIdentity(r.scan)
	rel, ids := v.through(r.path, r.scan, slices.Concat(pick(r.scan.Scan.Cols, shown), identity), r.selection)
	if identity = ids[len(shown):]; slices.ContainsFunc(r.path, edge.repeats) {
		// DISTINCT would turn 1.50 into 1.5.
		once := &tree.TopRel{Func: plan.RankRowNumber, Keys: identity, Order: []tree.SortColumn{{ID: identity[0]}}, Limit: 1}
		rel = &tree.Rel{Kind: tree.RelTopN, In: []*tree.Rel{rel}, Top: once}
	}
	rel, outs, err := describeRecords(v.a, rel, in, ids[:len(shown)], identity)
	if err != nil {
		return nil, err
	}
	q := queryOf(rel, slices.Concat(outs, identity))
	for _, id := range identity {
		q.Sort = append(q.Sort, tree.SortColumn{ID: id, Desc: in.Object.Kind == syntax.ObjectStream})
	}
	if limit >= 0 {
		q.Limit = max(limit+1, limit)
	}
	return v.plan(q)
}

// readable returns the positions of the columns of a relation that the role sees.
func readable(in *bind.Input) []int {
	return slices.DeleteFunc(in.Object.VisibleColumns(), func(i int) bool { return in.Limits.CheckColumn(in.Object.Columns[i].Name, access.Select) != nil })
}

// describeRecords adds the first four columns of the result to the rows of an input. shown has its readable columns. For a stream, identity has
// those of plan.Arrival.
func describeRecords(a *bind.Analyzer, r *tree.Rel, in *bind.Input, shown, identity []int) (*tree.Rel, []int, error) {
	object := &syntax.Call{Name: "jsonb_build_object"}
	var scope []tree.Output
	for i, at := range readable(in) {
		scope = append(scope, tree.Output{Name: in.Object.Columns[at].Name, ID: shown[i]})
	}
	// In the order of JSONB, the object need not be sorted for each record.
	slices.SortFunc(scope, func(x, y tree.Output) int {
		return cmp.Or(cmp.Compare(len(x.Name), len(y.Name)), cmp.Compare(x.Name, y.Name))
	})
	for _, c := range scope {
		object.Args = append(object.Args, &syntax.Constant{Kind: syntax.LitString, Text: c.Name}, &syntax.ColumnRef{Name: c.Name})
	}
	json, err := a.Over(scope, "TRACE").Bind(object)
	if err != nil {
		return nil, nil, err
	}
	partition, offset := tree.Null(record.BigInt, 0), tree.Null(record.BigInt, 0)
	if hasPositions(in.Object) && in.Limits.CheckColumn(plan.ColOffset, access.Select) == nil {
		partition, offset = a.ColumnNode(identity[1], 0), a.ColumnNode(identity[2], 0)
	}
	var items []tree.Item
	var ids []int
	for _, n := range []*tree.Node{tree.Text(in.Object.Name, 0), partition, offset, json} {
		id := a.NewColumn("c", n.Type)
		items, ids = append(items, tree.Item{ID: id, Node: n}), append(ids, id)
	}
	return tree.Extend(r, items...), ids, nil
}
