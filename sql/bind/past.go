package bind

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// TickOf returns the tick that AS OF means.
func (a *Analyzer) TickOf(p *syntax.Past) (uint64, error) {
	if a.Live {
		return 0, a.Src.Unsupported(p.Pos(), "use AS OF when you query the view", "AS OF in a materialized view is not supported")
	}
	b := a.binder(newScope(nil), "AS OF")
	n, err := b.Bind(p.Time)
	if err != nil {
		return 0, err
	}
	want := record.TimestampTZ
	if p.Tick {
		want = record.BigInt
	}
	if n, err = b.Typer().Coerce(n, want); err != nil {
		return 0, err
	}
	switch {
	case n.Kind == typing.ExprParameter:
		return 1, nil // its value comes later
	case n.Kind != plan.ExprConst || n.Value.Null || n.Value.Int <= 0:
		return 0, a.Src.Fail(n.Pos, syntax.StateParameter, "ticks are microseconds since the epoch; current_tick() returns the newest", "AS OF needs a tick, or a time after 1970")
	case !p.Tick && n.Value.Int > ids.TickStep: // the ticks in between show parts of a bulk transaction that commits later
		return uint64(n.Value.Int - n.Value.Int%ids.TickStep), nil
	}
	return uint64(n.Value.Int), nil
}
