package lineage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// warnOfGaps says why the trace of the selected rows may lack records. merges is as in descent.
func (v *view) warnOfGaps(s selection, merges bool) error {
	v.warnOfHiddenRows()
	losses, causes := v.s.cluster.Losses(v.obj), v.doubts()
	if len(causes) == 0 {
		return nil
	}
	missing, compared, err := v.unexplained(s)
	// The records of a window expire at about the same time.
	inWindows := slices.ContainsFunc(s.cols, func(id int) bool { return v.a.Cols.Of(id).Window != nil })
	switch cause := strings.Join(causes, ", and "); {
	case err != nil:
	case len(missing) > 0:
		v.s.warn("the result is incomplete: %s, and the present input does not produce %d of the selected rows of %q", cause, len(missing), v.obj.Name)
	case len(losses) > 0 && (!compared || merges && !inWindows):
		v.s.warn("the result may be incomplete: %s, which the selected rows of %q may have needed", cause, v.obj.Name)
	}
	return err
}

// doubts says why the view's query may not produce its rows from the present input.
func (v *view) doubts() []string {
	out := slices.Clone(v.s.cluster.Losses(v.obj))
	if !v.s.cluster.HasCurrentPlan(v.obj) {
		out = append(out, fmt.Sprintf("%q keeps a plan from before an upgrade or a change to an object that it uses", v.obj.Name))
	}
	return out
}

// warnOfNothing explains an empty trace, unless the selected rows need no records, like a count of 0.
func (v *view) warnOfNothing(s selection) error {
	if v.obj.Kind == syntax.ObjectAlert {
		v.s.warn("no records are behind the selected instances now; trace them AS OF the time in _fired_at")
		return nil
	}
	missing, _, err := v.unexplained(s)
	if len(missing) > 0 {
		v.s.warn("the result is incomplete: the query of %q does not produce %d of the selected rows; run VERIFY VIEW %s", v.obj.Name, len(missing), syntax.NameText(v.obj.Name))
	}
	return err
}

// warnOfHiddenRows names the rows that the view and the statement do not both read.
func (v *view) warnOfHiddenRows() {
	for _, name := range v.filtered() {
		v.s.warn("the result may be incomplete: row-level security limits the rows of %q", name)
	}
	if v.current {
		v.s.warn("the result may be wrong where a joined row has changed: %q joins the rows that were current when a record arrived, and TRACE joins those of now", v.obj.Name)
	}
	if v.s.cluster.JoinDropsLate(v.obj) {
		v.s.warn("the result may be wrong for late records: an interval join of %q drops a row whose matches it has discarded, and TRACE joins that row", v.obj.Name)
	}
}

// filtered returns the names of the inputs of which the role can read only some rows.
func (v *view) filtered() (names []string) {
	v.each(v.root, func(r *tree.Rel) {
		if in := v.inputs.Of(r); in != nil && in.Limits.FiltersRows() {
			names = append(names, in.Object.Name)
		}
	})
	return names
}

// unexplained returns the selected rows of the view that its query does not produce. compared is false if that cannot be determined.
func (v *view) unexplained(s selection) (missing []row, compared bool, err error) {
	if v.obj.Kind == syntax.ObjectAlert { // an instance keeps its values after its row has changed
		return nil, false, nil
	}
	var sides [2][]row
	for i, q := range []*tree.Query{
		distinctQuery(v.a, v.apply(v.stored, s.mapped(v.outs, v.storedCols)), v.storedCols),
		distinctQuery(v.a, v.apply(v.root, s), v.outs),
	} {
		p, err := v.plan(q)
		cut := false
		if err == nil {
			sides[i], cut, err = v.s.collect(p, len(v.outs))
		}
		if err != nil || cut {
			return nil, false, err
		}
	}
	produced := map[string]bool{}
	for _, r := range sides[1] {
		produced[r.key()] = true
	}
	return slices.DeleteFunc(sides[0], func(r row) bool { return produced[r.key()] }), true, nil
}
