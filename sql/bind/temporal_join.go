package bind

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// temporal checks a JOIN b FOR SYSTEM_TIME AS OF a.time ON .... The time is _time, _tick or now(), which mean the row of b as it is
// at the tick of a's row, or a's event time.
func (a *Analyzer) temporal(f *syntax.FromItem, e *env, left, right *tree.Rel, lcols []scopeColumn, preds []*tree.Node) (*tree.Rel, error) {
	pos := f.Right.AsOf.Pos()
	if f.Join != syntax.SyntaxInner && f.Join != syntax.SyntaxLeft {
		return nil, a.Src.Unsupported(pos, "use JOIN or LEFT JOIN", "FOR SYSTEM_TIME on the right of %s JOIN is not supported", f.Join)
	}
	if a.Live && !a.AppendOnly(left) {
		return nil, a.Src.Unsupported(pos, "put the stream on the left side of the join", "FOR SYSTEM_TIME requires the left side of the join to be append-only")
	}
	t := &tree.TemporalRel{Outer: f.Join == syntax.SyntaxLeft}
	if err := a.temporalTime(f, e, t, right, lcols); err != nil {
		return nil, err
	}
	if len(preds) == 0 || preds[0].Kind == plan.ExprConst {
		return nil, a.Src.Fail(pos, syntax.StateSyntax, "write ON b.key = a.key", "FOR SYSTEM_TIME requires an equality condition on the join keys")
	}
	return &tree.Rel{Kind: tree.RelTemporal, In: []*tree.Rel{left, right}, Preds: preds, Temporal: t}, nil
}

func (a *Analyzer) temporalTime(f *syntax.FromItem, e *env, t *tree.TemporalRel, right *tree.Rel, lcols []scopeColumn) error {
	now := func() error {
		if !a.Live && !a.AsView {
			return a.Src.Unsupported(f.Right.AsOf.Pos(), "use a materialized view; an ad-hoc query sees only the current rows", "a temporal join by arrival time (_time or now()) is not supported in an ad-hoc query")
		}
		return nil
	}
	if c, ok := f.Right.AsOf.(*syntax.Call); ok && (c.Name == "now" || c.Name == "proctime" || c.Name == "current_timestamp") && len(c.Args) == 0 {
		return now()
	}
	s := newScope(lcols)
	s.parent = e.scope
	n, err := a.binder(s, "FOR SYSTEM_TIME").Bind(f.Right.AsOf)
	if err != nil {
		return err
	}
	const hint = "use now() to join the row that is current on arrival, or use the stream's WATERMARK column"
	if n.Kind != plan.ExprCol {
		return a.Src.Unsupported(n.Pos, hint, "an expression as the time of FOR SYSTEM_TIME is not supported")
	}
	name := a.Cols.Of(n.Col).Name
	if name == plan.ColTime || name == plan.ColTick {
		return now()
	}
	if !a.Cols.Of(n.Col).Event {
		return a.Src.Unsupported(n.Pos, hint, "column %q as the time of FOR SYSTEM_TIME is not supported", name)
	}
	for _, id := range right.Outs() {
		if a.Cols.Of(id).Event {
			t.ByTime, t.LeftTime, t.RightTime = true, n.Col, id
			return nil
		}
	}
	return a.Src.Unsupported(n.Pos, "declare a WATERMARK on the versioned relation's time column, or use now()", "FOR SYSTEM_TIME by event time requires the right relation to have an event time")
}
