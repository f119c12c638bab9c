package lineage

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// warnOfGaps says why the trace of the selected rows may lack records. merges is as in descent.
func (v *view) warnOfGaps(s selection, merges bool) error {
	v.warnOfHiddenRows()
	losses := v.s.cluster.Losses(v.obj)
	if len(losses) == 0 {
		return nil
	}
	missing, inWindows, err := v.unexplained(s)
	switch cause := strings.Join(losses, ", and "); {
	case err != nil:
	case missing > 0:
		v.s.warn("the result is incomplete: %s, and the remaining input does not produce %d of the selected rows of %q", cause, missing, v.obj.Name)
	case missing < 0 || merges && !inWindows:
		v.s.warn("the result may be incomplete: %s, which the selected rows of %q may have needed", cause, v.obj.Name)
	}
	return err
}

// warnOfNothing explains an empty trace, unless the selected rows need no records, like a count of 0.
func (v *view) warnOfNothing(s selection) error {
	if v.obj.Kind == syntax.ObjectAlert {
		v.s.warn("no records are behind the selected instances now; trace them AS OF the time in _fired_at")
		return nil
	}
	missing, _, err := v.unexplained(s)
	if missing > 0 {
		v.s.warn("the result is incomplete: the query of %q does not produce %d of the selected rows; run VERIFY VIEW %s", v.obj.Name, missing, syntax.NameText(v.obj.Name))
	}
	return err
}

// warnOfHiddenRows names the rows that the view has read, and that the statement cannot read.
func (v *view) warnOfHiddenRows() {
	v.each(v.root, func(r *tree.Rel) {
		if in := v.inputs.Of(r); in != nil && in.Limits.FiltersRows() {
			v.s.warn("the result may be incomplete: row-level security limits the rows of %q", in.Object.Name)
		}
	})
	if v.current {
		v.s.warn("the result may be wrong where a joined row has changed: %q joins the rows that were current when a record arrived, and TRACE joins those of now", v.obj.Name)
	}
}

// unexplained returns how many of the selected rows of the view its query does not produce, or -1 if they are too many to compare. inWindows reports
// that the selection names windows, all of whose records expire at about the same time.
func (v *view) unexplained(s selection) (missing int, inWindows bool, err error) {
	inWindows = slices.ContainsFunc(s.cols, func(id int) bool { return v.a.Cols.Of(id).Window != nil })
	if v.obj.Kind == syntax.ObjectAlert { // an instance keeps its values after its row has changed
		return -1, inWindows, nil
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
			return -1, inWindows, err
		}
	}
	produced := map[string]bool{}
	for _, r := range sides[1] {
		produced[r.key()] = true
	}
	return len(slices.DeleteFunc(sides[0], func(r row) bool { return produced[r.key()] })), inWindows, nil
}
