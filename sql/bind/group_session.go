package bind

import (
	"slices"

	"github.com/millrace/millrace/sql/tree"
)

// filter binds WHERE. With GROUP BY SESSION(...) it belongs below the window, which the parser has moved to FROM: a row
// that the condition rejects must not connect two sessions. Other windows have the same rows in either order.
func (q *selection) filter() error {
	if q.s.Where == nil || len(q.s.From) != 1 || !q.s.From[0].Grouped {
		return q.where()
	}
	top, window := q.rel, q.rel
	for window.Kind != tree.RelWindow {
		window = window.In[0]
	}
	if window.Window.Kind != tree.WindowSession {
		return q.where()
	}
	bounds := tree.SetOf(top.Outs())
	for _, id := range window.In[0].Outs() {
		delete(bounds, id)
	}
	q.rel = window.In[0]
	input := q.rel
	if err := q.where(); err != nil {
		return err
	}
	// Conditions on the session's bounds can only be evaluated above the window.
	var above []*tree.Node
	for r := q.rel; r != input && len(r.In) > 0; r = r.In[0] {
		if r.Kind == tree.RelFilter {
			var moved []*tree.Node
			moved, r.Preds = tree.Split(r.Preds, bounds.Touches)
			above = slices.Concat(moved, above)
		}
	}
	if q.rel.NamesAny(bounds) {
		return q.a.Src.Unsupported(q.s.Where.Pos(), "move the condition to HAVING", "a subquery in WHERE that refers to the bounds of GROUP BY SESSION is not supported")
	}
	q.a.Note("WHERE is applied before the sessions of GROUP BY are formed")
	window.In[0], q.rel = q.rel, tree.Filter(top, above...)
	return nil
}
