package columnscan

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// keysRead returns the top-level keys through which a stage reads a JSONB column of its scan, or nil if it may read more of the documents.
// The stage must be a chain.
func keysRead(stage *plan.Stage, column int) []string {
	u := keyUse{columns: []int{column}}
	for _, op := range stage.Ops[1:] {
		switch op.Kind {
		case plan.OpFilter:
			u.visit(&op.Filter.Pred)
		case plan.OpProject:
			var passed []int
			for i := range op.Project.Exprs {
				if e := &op.Project.Exprs[i]; u.isDocument(e) {
					passed = append(passed, i)
				} else {
					u.visit(e)
				}
			}
			u.columns = passed
		case plan.OpAggregate:
			reads := func(c int) { u.whole = u.whole || slices.Contains(u.columns, c) }
			for _, c := range op.Aggregate.Keys {
				reads(c)
			}
			for i := range op.Aggregate.Aggs {
				operator.EachAggColumn(&op.Aggregate.Aggs[i], reads)
			}
			u.columns = nil
		case plan.OpTumble, plan.OpDropLate: // they keep the positions of their input's columns
		default:
			return nil
		}
		if len(u.columns) == 0 && !u.whole {
			return u.keys
		}
	}
	return nil
}

// keyUse collects how expressions use the columns that have the documents.
type keyUse struct {
	columns []int
	keys    []string
	whole   bool
}

func (u *keyUse) isDocument(e *plan.Expr) bool {
	return e.Kind == plan.ExprCol && slices.Contains(u.columns, e.Col)
}

func (u *keyUse) visit(e *plan.Expr) {
	if e.Kind == plan.ExprCall && len(e.Args) == 2 && u.isDocument(&e.Args[0]) {
		if keys := keysOfCall(e.Func, &e.Args[1]); len(keys) > 0 {
			u.keys = append(u.keys, keys...)
			return
		}
	}
	u.whole = u.whole || u.isDocument(e)
	for i := range e.Args {
		u.visit(&e.Args[i])
	}
}

// keysOfCall returns the only keys of an object on which a function of it depends, given its second argument. It returns nil if they are unknown.
func keysOfCall(function string, arg *plan.Expr) []string {
	if arg.Kind != plan.ExprConst || arg.Const.Null {
		return nil
	}
	switch function {
	case "json_get", "json_get_text", "json_exists":
		if key, ok := constantText(arg); ok {
			return []string{key}
		}
	case "json_get_path", "json_get_path_text":
		path := record.NewColumn(record.Text, 0)
		if record.DecodeArray(arg.Const.Bytes, &path) == nil && path.N > 0 && !path.Null(0) {
			return []string{string(path.At(0))}
		}
	case "json_contains":
		var members map[string]json.RawMessage
		if json.Unmarshal(arg.Const.Bytes, &members) == nil {
			return slices.Collect(maps.Keys(members))
		}
	}
	return nil
}
