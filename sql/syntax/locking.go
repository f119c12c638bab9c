package syntax

import "slices"

// Observes reports whether the result of a query depends on the row locks of other transactions. l may be nil.
func (l *Locking) Observes() bool { return l != nil && (l.SkipLocked || l.NoWait) }

// NoteLocking records a subquery with FOR UPDATE or FOR SHARE.
func (s *Source) NoteLocking(q *Select) { s.locking = append(s.locking, q) }

// NoteWith records the name of a WITH query.
func (s *Source) NoteWith(name string) { s.withNames = append(s.withNames, name) }

// LockingSubqueries returns the subqueries with FOR UPDATE or FOR SHARE of a query or DML statement, inner ones first.
func LockingSubqueries(st Statement) (out []*Select) {
	switch st.(type) {
	case *Select, *Insert, *Update, *Delete, *Merge, *WithChanges:
	default:
		return nil
	}
	base := st.(interface{ base() *Base }).base()
	if base.Src == nil {
		return nil
	}
	for _, q := range base.Src.locking {
		if q.Lock != nil && q.Lock.Pos() >= base.From && q.Lock.Pos() < base.To {
			out = append(out, q)
		}
	}
	return out
}

// Standalone returns a subquery of st as a query of its own, with st's parameters and earlier WITH queries. It returns nil if a name might then
// denote a relation instead of a WITH query. Planning the result fails if the subquery is correlated.
func Standalone(st Statement, subquery *Select, isRelation func(name string) bool) *Select {
	q := *subquery
	q.Params, q.With = ValuesOf(st), nil
	if w, ok := st.(*WithChanges); ok {
		st = w.Statement
	}
	pos := q.At
	if len(q.Items) > 0 { // a subquery in FROM has no position of its own
		pos = q.Items[0].Expr.Pos()
	}
	unseen := slices.Clone(q.Src.withNames)
	for _, d := range *withOf(st) {
		visible := d.Change == nil && d.Query != subquery && d.Pos() < pos
		if visible {
			q.With = append(q.With, d)
		}
		if at := slices.Index(unseen, d.Name); at >= 0 && (visible || d.Query == subquery || d.Pos() > pos) {
			unseen = slices.Delete(unseen, at, at+1)
		}
	}
	if slices.ContainsFunc(unseen, isRelation) {
		return nil
	}
	q.With = append(q.With, subquery.With...)
	return &q
}
