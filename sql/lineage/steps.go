package lineage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// The values of the column step.
const (
	stepDecoding      = "decoding"
	stepStart         = "start"
	stepFilter        = "filter"
	stepLateness      = "lateness"
	stepWindow        = "window"
	stepJoin          = "join"
	stepDeduplication = "deduplication"
	stepTopN          = "top-n"
	stepHaving        = "having"
	stepTTL           = "state_ttl"
	stepRetention     = "retention"
	stepUnnest        = "unnest"
	stepSetOperation  = "set operation"
	stepPattern       = "pattern"
	stepRecursion     = "recursion"
	stepWatermark     = "watermark"
)

func (a ascent) dropped(step, format string, args ...any) fate {
	return fate{outcomeDropped, a.obj.Name, step, fmt.Sprintf(format, args...)}
}

// fateAt returns the fate of a record whose rows do not pass an edge. drops is false if all rows do.
func (a ascent) fateAt(e edge) (_ fate, drops bool) {
	switch r := e.rel; r.Kind {
	case tree.RelFilter:
		if a.added[r] == stepTTL {
			return a.dropped(stepTTL, "the state of its key has expired, because no record arrived for it within the state_ttl"), true
		}
		step := stepFilter
		if groupingOf(r) != nil {
			step = stepHaving
		}
		return a.dropped(step, "%s is not true", a.conditions(r.Preds)), true
	case tree.RelWindow:
		return a.dropped(stepLateness, "its window had closed when it arrived"), a.added[r] == ""
	case tree.RelLate:
		return a.dropped(stepFilter, "it is not late"), true
	case tree.RelUnnest:
		return a.dropped(stepUnnest, "%s returns no rows for it", r.Unnest.Func), !r.Unnest.Outer
	case tree.RelTopN:
		if a.added[r] == stepJoin {
			return a.dropped(stepJoin, "ASOF JOIN prefers another row with the same keys and time"), true
		}
		return a.outranked(r.Top), true
	case tree.RelJoin, tree.RelTemporal, tree.RelAsOf:
		if r.Kind == tree.RelJoin && (r.Join == plan.JoinAnti || r.Join == plan.JoinNotIn) {
			return a.dropped(stepJoin, "a row of %s excludes it: %s", a.inputNames(r.In[1]), a.conditions(r.Preds)), true
		}
		return a.noPartner(e), !edge{r, 1 - e.input}.optional()
	}
	return fate{}, false
}

func (a ascent) outranked(top *tree.TopRel) fate {
	var keys []string
	for _, id := range top.Keys {
		if name := a.a.Cols.Of(id).Name; name != lifetimeColumn {
			keys = append(keys, name)
		}
	}
	same := ""
	if len(keys) > 0 {
		same = " with the same " + strings.Join(keys, ", ")
	}
	switch {
	case top.Limit == 1 && top.Offset == 0 && len(keys) > 0:
		return a.dropped(stepDeduplication, "another row%s is kept instead", same)
	case top.Offset > 0:
		return a.dropped(stepTopN, "it is not among the rows%s that remain after an offset of %d", same, top.Offset)
	}
	return a.dropped(stepTopN, "it is not among the first %d rows%s", top.Limit, same)
}

// noPartner describes a join's conditions, and those that the rows of its other side must satisfy.
func (a ascent) noPartner(e edge) fate {
	r, other := e.rel, e.rel.In[1-e.input]
	preds := slices.DeleteFunc(slices.Clone(r.Preds), func(n *tree.Node) bool { return a.ttl[n] })
	if r.Kind == tree.RelAsOf {
		for i, id := range r.AsOf.Keys[0] {
			preds = append(preds, compare("eq", a.column(id), a.column(r.AsOf.Keys[1][i])))
		}
	}
	for in := other; in.Kind == tree.RelFilter || in.Kind == tree.RelExtend; in = in.In[0] {
		preds = append(preds, in.Preds...)
	}
	if len(preds) == 0 {
		return a.dropped(stepJoin, "it has no partner in %s", a.inputNames(other))
	}
	return a.dropped(stepJoin, "it has no partner in %s where %s", a.inputNames(other), a.conditions(preds))
}

func (a ascent) setOperationFate(r *tree.Rel) fate {
	if r.Branches.Kind == syntax.SetIntersect {
		return a.dropped(stepSetOperation, "the other side of INTERSECT has no equal row")
	}
	return a.dropped(stepSetOperation, "the right side of EXCEPT has an equal row")
}

// notStored returns the fate of a record that is behind a row of the view's query, which the view does not have.
func (a ascent) notStored(number int) fate {
	age, retention := a.age(number), a.def.Retention
	switch expired := retention > 0 && (age < 0 || age >= retention); {
	case expired && a.view != a.s.target:
		return fate{outcomeUnknown, a.obj.Name, stepRetention, "its row has expired, but the views that read it keep what they have seen"}
	case expired:
		return a.dropped(stepRetention, "its row has expired")
	case a.obj.Kind == syntax.ObjectAlert:
		return a.dropped(stepFilter, "its row is not that of an instance of the alert")
	case a.withholds():
		return fate{outcomePending, a.obj.Name, stepWatermark, "its row appears when the watermark has passed it"}
	case a.s.cluster.JoinDropsLate(a.obj):
		return fate{outcomeUnknown, a.obj.Name, stepLateness, "its row is missing, probably because it or its match arrived after an interval join had discarded the other"}
	case a.current:
		return fate{outcomeUnknown, a.obj.Name, stepJoin, "it was joined with a row that has changed since"}
	case len(a.doubts())+len(a.filtered()) > 0:
		return fate{outcomeUnknown, a.obj.Name, "", "the view has no row like the one that it produces with the input that can be read now"}
	case a.surplus != "":
		return fate{outcomeUnknown, a.obj.Name, stepTTL, "its row is missing, probably because of the state_ttl"}
	}
	return fate{outcomeUnknown, a.obj.Name, "", "the view's query produces a row from it, which the view does not have; run VERIFY VIEW " + syntax.NameText(a.obj.Name)}
}

// explain returns fates with the values at which the rows of a flow fail to pass an edge.
func (a ascent) explain(e edge, f flow, general fate) (map[int]fate, error) {
	r, out := e.rel, map[int]fate{}
	switch {
	case r.Kind == tree.RelFilter && a.added[r] == "":
		return a.failedConditions(r, f, general.step)
	case r.Kind == tree.RelWindow:
		ids := slices.DeleteFunc([]int{r.Window.Time, r.Window.Mark}, func(id int) bool { return id == 0 })
		rows, err := a.values(f, ids)
		for _, values := range rows {
			if out[numberOf(values)] = a.dropped(stepWindow, "%s has no window", a.valuesText(ids[:1], values)); len(ids) > 1 && !values[0].Null && !values[1].Null {
				out[numberOf(values)] = a.dropped(stepLateness, "%s: %s, and the watermark was %s", general.detail, a.valuesText(ids[:1], values), excerpt.Quote(string(record.AppendTextValue(nil, values[1]))))
			}
		}
		return out, err
	case r.Kind == tree.RelJoin:
		return a.joinValues(e, f, general)
	}
	return nil, nil
}

// failedConditions names the first condition of a filter that each record fails.
func (a ascent) failedConditions(r *tree.Rel, f flow, step string) (map[int]fate, error) {
	var results []tree.Item
	var ids []int
	for _, n := range r.Preds {
		id := a.a.NewColumn("passes", record.Boolean)
		results, ids = append(results, tree.Item{ID: id, Node: n}), append(ids, id)
	}
	ids = append(ids, namedColumns(r.Preds, r.In[0])...)
	f.rel = tree.Extend(f.rel, results...)
	rows, err := a.values(f, ids)
	out := map[int]fate{}
	slices.SortFunc(rows, func(x, y row) int { return strings.Compare(y.key(), x.key()) }) // a record with several rows gets the same fate each time
	for _, values := range rows {
		at := slices.IndexFunc(values[:len(results)], func(v record.Value) bool { return v.Null || v.Int == 0 })
		if at < 0 {
			continue
		}
		pred, truth := r.Preds[at], "false"
		if values[at].Null {
			truth = "NULL"
		}
		named := selection{cols: ids, rows: []row{values[:len(ids)]}}.only(namedColumns([]*tree.Node{pred}, r.In[0]))
		x := a.dropped(step, "%s is %s%s", a.a.Text(pred), truth, a.forValues(named.cols, named.rows[0]))
		if pred.Func == "gt" && a.obj.From > 0 && pred.Args[1].Value.Int == int64(a.obj.From) {
			x = a.dropped(stepStart, "it arrived before the view was created with start = 'now'")
		}
		out[numberOf(values)] = x
	}
	return out, err
}

// joinValues adds the values that a join compares to its fate, and finds the records that lack a partner only because of state_ttl.
func (a ascent) joinValues(e edge, f flow, general fate) (map[int]fate, error) {
	r, out := e.rel, map[int]fate{}
	own := slices.DeleteFunc(slices.Clone(r.Preds), func(n *tree.Node) bool { return a.ttl[n] })
	ids := namedColumns(own, r.In[e.input])
	rows, err := a.values(f, ids)
	slices.SortFunc(rows, func(x, y row) int { return strings.Compare(y.key(), x.key()) })
	for _, values := range rows {
		x := general
		x.detail += a.forValues(ids, values)
		out[numberOf(values)] = x
	}
	if err != nil || len(own) == len(r.Preds) || r.Join == plan.JoinAnti {
		return out, err
	}
	f.rel = tree.Join(plan.JoinSemi, f.rel, r.In[1-e.input], own...)
	rows, err = a.values(f, nil)
	for _, values := range rows {
		out[numberOf(values)] = a.dropped(stepTTL, "its partner in %s did not arrive within the state_ttl", a.inputNames(r.In[1-e.input]))
	}
	return out, err
}

func (a ascent) forValues(ids []int, values row) string {
	if len(ids) == 0 {
		return ""
	}
	return ", with " + a.valuesText(ids, values)
}

// valuesText returns name = value for each column.
func (a ascent) valuesText(ids []int, values row) string {
	parts := make([]string, len(ids))
	for i, id := range ids {
		text := "NULL"
		if value := values[i]; !value.Null {
			if text = string(record.AppendTextValue(nil, value)); !tree.IsNumber(value.Type) {
				text = excerpt.Quote(text)
			}
		}
		parts[i] = a.a.Text(a.column(id)) + " = " + text
	}
	return strings.Join(parts, ", ")
}

func (a ascent) conditions(preds []*tree.Node) string {
	if len(preds) == 1 {
		return a.a.Text(preds[0])
	}
	return a.a.Text(tree.New(plan.ExprAnd, record.Boolean, 0, preds...))
}

// inputNames lists the relations that r reads.
func (a ascent) inputNames(r *tree.Rel) string {
	var names []string
	a.each(r, func(r *tree.Rel) {
		if in := a.inputs.Of(r); in != nil && !slices.Contains(names, syntax.QuoteName(in.Object.Name)) {
			names = append(names, syntax.QuoteName(in.Object.Name))
		}
	})
	if len(names) == 0 {
		return "the constant rows"
	}
	return strings.Join(names, " and ")
}
