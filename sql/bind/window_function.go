package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// window checks TUMBLE, HOP, CUMULATE and SESSION in FROM.
func (a *Analyzer) window(f *syntax.FromItem, e *env) (*tree.Rel, []scopeColumn, error) {
	r, cols, err := a.relation(f.Input, e)
	if err != nil {
		return nil, nil, err
	}
	table := f.Alias
	if table == "" {
		table = syntax.TableName(f.Input)
	}
	for i := range cols {
		cols[i].table = table
	}
	w := &tree.WindowRel{Kind: tree.WindowKind(f.Name), At: f.Pos()}
	name := strings.ToUpper(f.Name)
	low, high := 2, 3
	switch w.Kind {
	case tree.WindowHop, tree.WindowCumulate:
		low, high = 3, 4
	case tree.WindowSession:
		high = syntax.MaxColumns
	}
	if len(f.Args) < low || len(f.Args) > high {
		takes := syntax.Itoa(int32(low+1)) + " or " + syntax.Itoa(int32(high+1))
		if w.Kind == tree.WindowSession {
			takes = "at least 3"
		}
		return nil, nil, a.Src.Fail(f.Pos(), syntax.StateSyntax, syntax.WindowUsage[f.Name], "%s takes %s arguments, not %d", name, takes, len(f.Args)+1)
	}
	s := newScope(cols)
	if r, err = a.windowTime(w, f, r, s); err != nil {
		return nil, nil, err
	}
	if err := a.windowSizes(w, f, s); err != nil {
		return nil, nil, err
	}
	if a.windowed == nil {
		a.windowed = map[*tree.WindowRel][]scopeColumn{}
	}
	a.windowed[w] = slices.Clone(cols)
	a.windowColumns(w)
	for i, id := range []int{w.Start, w.End} {
		cols = append(cols, scopeColumn{table: table, name: [...]string{"window_start", "window_end"}[i], typ: a.Cols.Of(w.Time).Type, id: id})
	}
	out := &tree.Rel{Kind: tree.RelWindow, In: []*tree.Rel{r}, Window: w}
	if strings.Contains(strings.ToLower(a.Src.Text), "window_time") {
		var c scopeColumn
		out, c = a.windowEventTime(out)
		c.table, cols = table, slices.Clip(cols)
		cols = append(cols, c)
	}
	return out, cols, nil
}

// windowEventTime adds Flink's window_time, the event time of a window's result: the last millisecond of the window, so that a longer window over it has
// the result where the rows were.
func (a *Analyzer) windowEventTime(r *tree.Rel) (*tree.Rel, scopeColumn) {
	const unit = 1000 // microseconds
	info := *a.Cols.Of(r.Window.End)
	info.Name, info.Window, info.Lag = "window_time", nil, tree.Saturated(unit, info.Lag)
	id := a.Cols.Add(info)
	before := tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: unit}}, 0)
	node := tree.Call("sub", info.Type, 0, a.ColumnNode(r.Window.End, 0), before)
	return tree.Extend(r, tree.Item{ID: id, Node: node}), scopeColumn{name: info.Name, typ: info.Type, id: id, hidden: true}
}

// windowTime checks the time of a window: a column or an expression of type timestamptz.
func (a *Analyzer) windowTime(w *tree.WindowRel, f *syntax.FromItem, r *tree.Rel, s *scope) (*tree.Rel, error) {
	n, err := a.binder(s, strings.ToUpper(f.Name)).Bind(f.Args[0])
	if err != nil {
		return nil, err
	}
	if !n.Type.IsInstant() {
		what := "time"
		if c, ok := f.Args[0].(*syntax.ColumnRef); ok {
			what = "time column \"" + c.Name + "\""
		}
		return nil, a.Src.Fail(f.Args[0].Pos(), syntax.StateMismatch, "it must be timestamptz or timestamp", "%s of %s is of type %s", what, strings.ToUpper(f.Name), n.Type)
	}
	if n.Kind != plan.ExprCol {
		w.Time = a.NewColumn("time", n.Type)
		return tree.Extend(r, tree.Item{ID: w.Time, Node: n}), nil
	}
	w.Time = n.Col
	if info := a.Cols.Of(n.Col); info.Event && slices.Contains(r.Outs(), info.Mark) {
		w.Mark = info.Mark
	} else if info.Arrival != 0 && a.View.Closes() && r.Prompt(info.Arrival) {
		w.Time, w.ByTick, a.ByTick = info.Arrival, true, true
	}
	return r, nil
}

// windowSizes reads the constants of a window, and a session's keys.
func (a *Analyzer) windowSizes(w *tree.WindowRel, f *syntax.FromItem, s *scope) (err error) {
	interval := func(i int, what string) (int64, error) {
		us, err := a.windowInterval(f.Args[i], f.Name, what)
		if err == nil && us <= 0 {
			err = a.Src.Fail(f.Args[i].Pos(), syntax.StateParameter, "", "window %s must be greater than zero", what)
		}
		return us, err
	}
	last := 1
	switch w.Kind {
	case tree.WindowTumble:
		w.Size, err = interval(1, "size")
		w.Slide = w.Size
	case tree.WindowSession:
		if w.Size, err = interval(1, "gap"); err != nil {
			return err
		}
		return a.sessionKeys(w, f, s)
	default:
		what := map[tree.WindowKind]string{tree.WindowHop: "slide", tree.WindowCumulate: "step"}[w.Kind]
		if w.Slide, err = interval(1, what); err != nil {
			return err
		}
		w.Size, err = interval(2, "size")
		last = 2
		if err == nil && (w.Slide > w.Size || w.Kind == tree.WindowCumulate && w.Size%w.Slide != 0) {
			hint := "otherwise some rows would not be in any window"
			if w.Kind == tree.WindowCumulate {
				hint = "windows grow by the step up to the size"
			}
			return a.Src.Fail(f.Args[1].Pos(), syntax.StateParameter, hint, "window %s must be %s the size", what,
				map[tree.WindowKind]string{tree.WindowHop: "at most", tree.WindowCumulate: "a divisor of"}[w.Kind])
		}
		if err == nil && w.Size/w.Slide > plan.MaxWindowsPerRow {
			return a.Src.Fail(f.Args[1].Pos(), syntax.StateParameter, "use a longer "+what, "each row would be in %d windows, but the limit is %d", w.Size/w.Slide, plan.MaxWindowsPerRow)
		}
	}
	if err == nil && len(f.Args) > last+1 {
		w.Offset, err = a.windowInterval(f.Args[last+1], f.Name, "offset")
	}
	if err != nil {
		return err
	}
	period := w.Slide
	switch w.Kind {
	case tree.WindowCumulate:
		period = w.Size
	case tree.WindowHop:
		w.Offset += w.Size // from where windows begin to where they end, which is what a plan tells
	}
	w.Offset = (w.Offset%period + period) % period
	return nil
}

func (a *Analyzer) sessionKeys(w *tree.WindowRel, f *syntax.FromItem, s *scope) error {
	b := a.binder(s, "SESSION")
	for _, e := range f.Args[2:] {
		n, err := b.Bind(e)
		if err != nil {
			return err
		}
		if n.Kind != plan.ExprCol {
			return a.Src.Unsupported(e.Pos(), "compute it in a subquery", "the keys of SESSION must be columns")
		}
		if !slices.Contains(w.Keys, n.Col) {
			w.Keys = append(w.Keys, n.Col)
		}
	}
	w.KeysFromGroup = len(w.Keys) == 0
	return nil
}

func (a *Analyzer) windowColumns(w *tree.WindowRel) {
	base := tree.WindowColumn{Closes: w.Kind != tree.WindowCumulate}
	if w.Kind == tree.WindowTumble || w.Kind == tree.WindowHop {
		base.Size, base.Slide, base.Offset = w.Size, w.Slide, w.Offset
	}
	start, end := base, base
	end.End = true
	typ, timed, lag := a.Cols.Of(w.Time).Type, a.Cols.Of(w.Time).Timed || w.ByTick, a.WindowLag(w)
	byTick := a.Cols.Of(w.Time).ByTick
	w.Start = a.Cols.Add(tree.ColumnInfo{Name: "window_start", Type: typ, Window: &start, Timed: timed && base.Size > 0, Lag: tree.Saturated(base.Size, lag), ByTick: byTick})
	w.End = a.Cols.Add(tree.ColumnInfo{Name: "window_end", Type: typ, Window: &end, Timed: timed, Lag: lag, ByTick: byTick})
	start.Twin, end.Twin = w.End, w.Start
}

// windowInterval reads a window's constants: intervals without months.
func (a *Analyzer) windowInterval(e syntax.Expr, fn, what string) (int64, error) {
	b := a.binder(newScope(nil), strings.ToUpper(fn))
	n, err := b.Bind(e)
	if err != nil {
		return 0, err
	}
	if n.Type == record.Unknown {
		if n, err = b.Typer().Coerce(n, record.IntervalT); err != nil {
			return 0, err
		}
	}
	if n = b.Typer().Fold(n, record.Value{Type: record.IntervalT, Interval: record.Interval{Days: 1}}); n.Kind != plan.ExprConst || n.Type != record.IntervalT || n.Value.Null {
		return 0, a.Src.Fail(e.Pos(), syntax.StateMismatch, "write INTERVAL '1 minute'", "window %s must be a constant interval", what)
	}
	us, ok := syntax.Micros(n.Value.Interval)
	switch {
	case n.Value.Interval.Months != 0:
		return 0, a.Src.Fail(e.Pos(), syntax.StateParameter, "use days", "window %s must not contain months or years, whose length varies", what)
	case !ok:
		return 0, a.Src.Fail(e.Pos(), syntax.StateOutOfRange, "", "window %s is out of range", what)
	}
	return us, nil
}

// fillSessions gives the sessions of FROM that name no key those of the GROUP BY: what it has of the relation's columns, but for its time.
func (q *selection) fillSessions() {
	var visit func(r *tree.Rel, joined bool)
	visit = func(r *tree.Rel, joined bool) {
		if r.Kind == tree.RelWindow && r.Window.KeysFromGroup {
			r.Window.KeysFromGroup = false
			for i := range q.keys {
				q.sessionKey(r, &q.keys[i], joined)
			}
		}
		switch r.Kind {
		case tree.RelWindow, tree.RelFilter, tree.RelBarrier, tree.RelExtend, tree.RelJoin:
			for _, in := range r.In {
				visit(in, joined || r.Kind == tree.RelJoin)
			}
		}
	}
	visit(q.rel, false)
}

// sessionKey makes an expression of GROUP BY a key of the sessions of r. One that isn't a column is computed below them, and need not be once more
// above, unless a join in between has made its columns NULL.
func (q *selection) sessionKey(r *tree.Rel, k *groupKey, joined bool) {
	w := r.Window
	used, own := tree.IDSet{}, tree.IDSet{}
	used.AddNode(k.node)
	for _, c := range q.a.windowed[w] {
		own[c.id] = true
	}
	if len(used) == 0 || used[w.Time] || !own.Within(k.node) {
		return
	}
	id := k.id
	if k.node.Kind != plan.ExprCol {
		if joined {
			id = q.a.newColumnOf(q.a.Cols.Of(k.id).Name, k.node)
		} else {
			k.below = true
		}
		r.In[0] = tree.Extend(r.In[0], tree.Item{ID: id, Node: k.node})
	}
	if !slices.Contains(w.Keys, id) {
		w.Keys = append(w.Keys, id)
	}
}
