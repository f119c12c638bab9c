package planner

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// indexRead picks the index that narrows a scan most, given the conditions on its rows; nil: none does better than
// prefix leading columns of the key, and bounds of the next one.
func indexRead(where []*tree.Node, sc *tree.ScanRel, prefix int, bounded bool) *plan.IndexRead {
	if prefix > 0 && prefix == len(sc.Object.Key) {
		return nil
	}
	var best *plan.IndexRead
	most := 2 * prefix
	if bounded {
		most++
	}
	for _, ix := range sc.Object.Indexes {
		r := &plan.IndexRead{ID: ix.ID, Name: ix.Name}
		score := 0
		for _, k := range ix.Columns {
			r.Columns = append(r.Columns, sc.Object.Columns[k].Name)
		}
		// A column fixed to a value narrows the read more than a range does, and behind a range no other column narrows it.
		for _, k := range ix.Columns {
			v := comparedWith(where, sc.Cols[k], "eq")
			if v == nil {
				r.Low, r.High = comparedWith(where, sc.Cols[k], "ge", "gt"), comparedWith(where, sc.Cols[k], "le", "lt")
				if r.Low != nil || r.High != nil {
					score++
				}
				break
			}
			r.Equal = append(r.Equal, *v)
			score += 2
		}
		if score > most {
			best, most = r, score
		}
	}
	return best
}

// turned is what a comparison is called with its sides exchanged.
var turned = map[string]string{"eq": "eq", "lt": "gt", "le": "ge", "gt": "lt", "ge": "le"}

// keyBounds returns the bounds of the key column behind prefix leading ones, given the conditions on the rows; nil: it has none.
func keyBounds(where []*tree.Node, sc *tree.ScanRel, prefix int) (low, high *record.Value) {
	if prefix >= len(sc.Object.Key) {
		return nil, nil
	}
	id := sc.Cols[sc.Object.Key[prefix]]
	return comparedWith(where, id, "ge", "gt"), comparedWith(where, id, "le", "lt")
}

// comparedWith returns a constant that a column is compared with by one of ops in some condition; nil: there is none.
func comparedWith(where []*tree.Node, id int, ops ...string) *record.Value {
	for _, n := range where {
		if n.Kind != plan.ExprCall || len(n.Args) != 2 {
			continue
		}
		col, val, op := n.Args[0], n.Args[1], n.Func
		if col.Kind == plan.ExprConst {
			col, val, op = val, col, turned[op]
		}
		if col.Kind != plan.ExprCol || col.Col != id || val.Kind != plan.ExprConst || val.Value.Null || val.Type != col.Type {
			continue
		}
		for _, want := range ops {
			if op == want {
				v := val.Value
				return &v
			}
		}
	}
	return nil
}
