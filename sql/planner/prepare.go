package planner

import "github.com/millrace/millrace/sql/tree"

// rewriter makes a query of a checked one that has the same rows, at every tick of a view, and less to do.
type rewriter struct {
	*tree.Analysis
	simple  *tree.Simplifier
	stamp   tree.Stamp // of the query's rows; see applyTTL
	expires bool       // state_ttl applies to some operator
	spared  bool       // keepExistence has exempted a subquery from state_ttl
	joins   *viewJoins // nil unless they are planned by their costs

	unshared bool // equal parts stay separate
}

func newRewriter(a *tree.Analysis) *rewriter { return &rewriter{Analysis: a, simple: a.Simplifier()} }

// Rewrite rewrites a checked query, for who needs the tree and no plan of it.
func Rewrite(a *tree.Analysis, q *tree.Query) error {
	w := newRewriter(a)
	w.unshared = a.AsView // no condition that the caller adds could move into a shared part
	err := w.prepare(q)
	a.DropsMarked = a.AsView
	return err
}

// prepare simplifies expressions, moves predicates down, leaves out what has no rows and decides which rows are late, in
// the query and in the shared ones that it uses. extra is the columns that the caller needs besides the query's result.
func (a *rewriter) prepare(q *tree.Query, extra ...int) (err error) {
	if a.Systems {
		a.trim(q, extra)
	}
	if err := a.finalizeOver(q); err != nil {
		return err
	}
	a.beginJoins(q)
	for _, d := range a.Shared {
		if d.Rel, err = a.prepared(d.Rel); err != nil {
			return err
		}
		a.markDrops(d.Rel)
	}
	if q.Rel, err = a.prepared(q.Rel); err != nil {
		return err
	}
	a.markDrops(q.Rel)
	a.keepExistence(q)
	if !a.unshared {
		a.share(q) // parts are equal only if the same conditions have moved into them
	}
	// A shared query must have the columns of all its uses, whichever is planned first. share adds uses.
	a.narrow(q, extra)
	return a.applyTTL(q)
}

// prepared is one tree of the query. A statement that changes rows keeps reading its table, and a view keeps at least one input, even if its condition
// is always false.
func (a *rewriter) prepared(r *tree.Rel) (*tree.Rel, error) {
	r = a.push(a.simple.Tree(r), nil)
	r = a.simple.Tree(r) // again: on their way down conditions get computed columns written out
	if a.Changes {
		return r, nil
	}
	notes := a.Notes
	if out := a.prune(r); !a.Live || readsAny(out) {
		r = out
	} else {
		a.Notes = notes
	}
	if !a.Live {
		return r, nil
	}
	return a.reach(r) // once conditions are where they stay: each with now() gets an operator below it
}
