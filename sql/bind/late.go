package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// late_records('view') is the input of the operator that drops the view's late rows, less those that aren't late. The view's
// own query is planned again as far as its tree, so that conditions stand below the windows here that stand below them there, and
// what is dropped there comes here: the rows are a function of the logs, and nothing is kept for them.

// lateInput is an operator of a view that drops late rows.
type lateInput struct {
	in   *tree.Rel
	scan *tree.Rel     // of the stream whose watermark it is
	cols []scopeColumn // of in
	late *tree.LateRel
}

// lateRecords checks late_records('view').
func (a *Analyzer) lateRecords(f *syntax.FromItem) (*tree.Rel, []scopeColumn, error) {
	obj, ok := a.catalog.Lookup(f.Name)
	switch {
	case !ok:
		return nil, nil, a.Src.Fail(f.NameAt, syntax.StateNoRelation, syntax.Suggest(f.Name, a.catalog.Names()), "unknown view %q", f.Name)
	case obj.Kind != syntax.ObjectView:
		return nil, nil, a.Src.Fail(f.NameAt, syntax.StateWrongObject, "", "%q is %s, but late_records requires a materialized view", f.Name, obj.Kind.One())
	}
	if err := sql.Allow(a.catalog, obj, access.Select, a.runAs.reader); err != nil {
		return nil, nil, err
	}
	asOf := a.asOf
	if f.Past != nil {
		var err error
		if asOf, err = a.TickOf(f.Past); err != nil {
			return nil, nil, err
		}
	}
	l, err := a.lateInput(f, obj)
	if err != nil {
		return nil, nil, err
	}
	if err := a.checkLate(f, obj, l); err != nil {
		return nil, nil, err
	}
	if obj.From > 0 { // before the view began a record counted for its watermark alone
		since(a, l.scan, obj.From)
	}
	eachRel(l.in, func(r *tree.Rel) {
		if r.Kind == tree.RelScan {
			r.Scan.AsOf = asOf
		}
	})
	if !slices.Contains(a.used, obj.ID) {
		a.used = append(a.used, obj.ID)
	}
	r, cols := a.lateColumns(f, l)
	return r, cols, nil
}

// lateInput finds the one operator of a view that drops late rows, or the one of f's stream.
func (a *Analyzer) lateInput(f *syntax.FromItem, obj *sql.Object) (*lateInput, error) {
	all, err := a.lateInputs(obj)
	if fault.KindOf(err) == fault.Denied { // late rows are the stream's, whoever may read the view
		return nil, err
	}
	if err != nil {
		return nil, a.Src.Unsupported(f.NameAt, "", "late_records is not supported for %q: its query cannot be planned: %v", f.Name, err)
	}
	var streams []string
	var found []*lateInput
	for _, l := range all {
		name := l.scan.Scan.Object.Name
		if !slices.Contains(streams, name) {
			streams = append(streams, name)
		}
		if f.Stream == "" || f.Stream == name {
			found = append(found, l)
		}
	}
	slices.Sort(streams)
	switch {
	case len(all) == 0:
		return nil, a.Src.Fail(f.NameAt, syntax.StateWrongObject, "", "view %q cannot have late rows: it has no window over a stream's WATERMARK column", f.Name)
	case len(found) == 0:
		return nil, a.Src.Fail(f.StreamAt, syntax.StateWrongObject, "", "view %q has late rows from %s, not from %q", f.Name, quotedList(streams), f.Stream)
	case len(found) > 1 && len(streams) == 1:
		return nil, a.Src.Unsupported(f.NameAt, "create a view for each window, and call late_records on those views", "late_records is not supported for %q, which drops late rows of %q in %d places", f.Name, streams[0], len(found))
	case len(found) > 1 && f.Stream != "":
		return nil, a.Src.Unsupported(f.NameAt, "create a view for each window, and call late_records on those views", "late_records is not supported for %q, which drops late rows of %q in %d places", f.Name, f.Stream, len(found))
	case len(found) > 1:
		return nil, a.Src.Fail(f.NameAt, syntax.StateAmbiguous, "write late_records('"+f.Name+"', '"+streams[0]+"')", "view %q has late rows from %s; specify the stream", f.Name, quotedList(streams))
	}
	return found[0], nil
}

func quotedList(list []string) string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = syntax.QuoteName(s)
	}
	return strings.Join(out, " and ")
}

// lateInputs plans a view's query again, as far as its tree, and returns what drops late rows in it.
func (a *Analyzer) lateInputs(obj *sql.Object) ([]*lateInput, error) {
	statements, err := parser.Parse(obj.Text)
	if err != nil {
		return nil, err
	}
	if len(statements) != 1 {
		return nil, a.Src.Unsupported(0, "", "the definition of view %q is not available", obj.Name)
	}
	v, ok := statements[0].(*syntax.CreateView)
	if !ok {
		return nil, a.Src.Unsupported(0, "", "the definition of view %q is not available", obj.Name)
	}
	// Its columns are numbered after this statement's, since its tree becomes a part of this one.
	sub := NewAnalyzer(obj.PinSource(v.Src), obj.PinCatalog(a.catalog), nil)
	sub.Live, sub.Cols, sub.rels, sub.through, sub.runAs = true, a.Cols, a.rels, a.through, a.runAs
	sub.traced = a.traced
	q, err := sub.query(v.Query, &env{})
	if err != nil {
		return nil, err
	}
	sub.ApplyCut(q)
	sub.View = tree.ViewOptions{Final: v.EmitFinal}
	if sub.View.FinalOver = sub.FinalOver(q); sub.View.FinalOver {
		sub.WalkAll(q.Rel, func(r *tree.Rel) { // without the arrival columns of the view's own plan, an order by _time is not final
			if r.Kind == tree.RelOver && len(r.Over.Order) > 0 && sub.Cols.Of(r.Over.Order[0].ID).Name == plan.ColTime {
				sub.View.FinalOver = false
			}
		})
	}
	if err := planner.Rewrite(&sub.Analysis, q); err != nil {
		return nil, err
	}
	keep(q.Rel)
	for _, d := range sub.Shared {
		keep(d.Rel)
	}
	a.Cols, a.rels = sub.Cols, sub.rels
	for _, id := range sub.used {
		if !slices.Contains(a.used, id) {
			a.used = append(a.used, id)
		}
	}
	var out []*lateInput
	seen := map[*tree.SharedDef]bool{}
	var visit func(r *tree.Rel)
	visit = func(r *tree.Rel) {
		switch {
		case r.Kind == tree.RelWindow && r.Window.Mark != 0:
			w := r.Window
			out = append(out, &lateInput{in: r.In[0], scan: markedBy(r.In[0], w.Mark), cols: sub.windowed[w],
				late: &tree.LateRel{Kind: w.Kind, Time: w.Time, Mark: w.Mark, Size: w.Size, Slide: w.Slide, Offset: w.Offset}})
		case r.Kind == tree.RelMatch && r.Match.Mark != 0:
			m := r.Match
			out = append(out, &lateInput{in: r.In[0], scan: markedBy(r.In[0], m.Mark), cols: sub.matched[m], late: &tree.LateRel{Time: m.Order[0].ID, Mark: m.Mark}})
		case r.Kind == tree.RelScan && r.Scan.Drop:
			alone := *r.Scan
			alone.Drop = false
			in := &tree.Rel{Kind: tree.RelScan, Scan: &alone}
			out = append(out, &lateInput{in: in, scan: in, cols: sub.scanColumns(&alone), late: &tree.LateRel{Time: alone.Event, Mark: alone.Mark}})
		case r.Kind == tree.RelShared && !seen[r.Shared.Def]:
			seen[r.Shared.Def] = true
			visit(r.Shared.Def.Rel)
		}
		for _, in := range r.In {
			visit(in)
		}
	}
	visit(q.Rel)
	if v.StateTTL > 0 && slices.ContainsFunc(out, func(l *lateInput) bool { return l.in.Stateful() }) {
		return nil, a.Src.Unsupported(0, "compute the input of its windows in a view of its own",
			"late_records of %q is not supported, because state_ttl can affect the input of its windows", obj.Name)
	}
	return slices.DeleteFunc(out, func(l *lateInput) bool { return l.scan == nil }), nil
}

// scanColumns names the columns of a stream's scan.
func (a *Analyzer) scanColumns(s *tree.ScanRel) []scopeColumn {
	out := make([]scopeColumn, len(s.Cols))
	for i, id := range s.Cols {
		out[i] = scopeColumn{name: s.Names[i], typ: a.Cols.Of(id).Type, hidden: i >= len(s.Object.Columns), id: id}
	}
	return out
}

// eachRel calls fn for r and what stands below it.
func eachRel(r *tree.Rel, fn func(*tree.Rel)) {
	fn(r)
	for _, in := range r.In {
		eachRel(in, fn)
	}
}

// markedBy returns the scan whose watermark column is mark; nil: it isn't below r.
func markedBy(r *tree.Rel, mark int) (found *tree.Rel) {
	eachRel(r, func(r *tree.Rel) {
		if r.Kind == tree.RelScan && r.Scan.Mark == mark {
			found = r
		} else if r.Kind == tree.RelShared && slices.Contains(r.Shared.Cols, mark) {
			found = markedBy(r.Shared.Def.Rel, r.Shared.Def.Cols[slices.Index(r.Shared.Cols, mark)])
		}
	})
	return found
}

// checkLate refuses what can't be read besides the view.
func (a *Analyzer) checkLate(f *syntax.FromItem, obj *sql.Object, l *lateInput) error {
	scans := 0
	var err error
	eachRel(l.in, func(r *tree.Rel) {
		switch {
		case r.Kind == tree.RelScan:
			scans++
		case r.Kind == tree.RelShared:
			err = a.Src.Unsupported(f.NameAt, "", "late_records is not supported for %q, because the input of its windows is also read elsewhere in the view, or has a security barrier", f.Name)
		case r.Kind == tree.RelTemporal && !r.Temporal.ByTime && !a.Live:
			err = a.Src.Unsupported(f.NameAt, "use it in a materialized view", "late_records is not supported for %q in an ad-hoc query, because its windows read a processing-time temporal join", f.Name)
		}
	})
	have := tree.SetOf(l.in.Outs())
	switch {
	case err != nil:
		return err
	case obj.From > 0 && scans != 1:
		return a.Src.Unsupported(f.NameAt, "", "late_records is not supported for %q, which has a join and start = 'now'", f.Name)
	case slices.ContainsFunc(l.cols, func(c scopeColumn) bool { return !have[c.id] }):
		return a.Src.Unsupported(f.NameAt, "", "late_records is not supported for %q, because its windows do not keep all input columns", f.Name)
	}
	return nil
}

// since makes a scan of a stream one of the records after a tick.
func since(a *Analyzer, scan *tree.Rel, tick uint64) {
	all := *scan
	id := all.Scan.Cols[slices.Index(all.Scan.Names, plan.ColTick)]
	after := tree.Call("gt", record.Boolean, 0, a.ColumnNode(id, 0), tree.BigInt(int64(tick), 0))
	*scan = tree.Rel{Kind: tree.RelFilter, In: []*tree.Rel{&all}, Preds: []*tree.Node{after}}
}

// lateColumns makes the relation: the columns of the windows' input, then window_start, window_end and watermark. They
// are new ones, which have nothing to do with event time: what is late comes behind every watermark.
func (a *Analyzer) lateColumns(f *syntax.FromItem, l *lateInput) (*tree.Rel, []scopeColumn) {
	var items []tree.Item
	var cols, hidden []scopeColumn
	add := func(c scopeColumn) {
		c.table = syntax.TableName(f)
		if c.hidden {
			hidden = append(hidden, c)
		} else {
			cols = append(cols, c)
		}
	}
	computed := func(c scopeColumn, of int) {
		c.id = a.NewColumn(c.name, c.typ)
		items = append(items, tree.Item{ID: c.id, Node: a.ColumnNode(of, f.Pos())})
		add(c)
	}
	for _, c := range l.cols {
		computed(scopeColumn{name: c.name, typ: c.typ, hidden: c.hidden}, c.id)
	}
	if l.late.Kind != "" {
		typ := a.Cols.Of(l.late.Time).Type
		l.late.Start, l.late.End = a.NewColumn("window_start", typ), a.NewColumn("window_end", typ)
		add(scopeColumn{name: "window_start", typ: typ, id: l.late.Start})
		add(scopeColumn{name: "window_end", typ: typ, id: l.late.End})
	}
	computed(scopeColumn{name: "watermark", typ: record.TimestampTZ}, l.late.Mark)
	return tree.Extend(&tree.Rel{Kind: tree.RelLate, In: []*tree.Rel{l.in}, Late: l.late}, items...), append(cols, hidden...)
}

// keep lets the expressions of a tree, which a text says that is kept, compute as they do for everybody.
func keep(r *tree.Rel) {
	eachRel(r, func(r *tree.Rel) {
		for _, n := range r.Nodes() {
			n.Walk(func(n *tree.Node) bool { n.Kept = true; return true })
		}
	})
}
