package txn

import (
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// keyAccess describes a statement that reads only by key. Its zero value describes any other statement.
type keyAccess struct {
	relation *sql.Object
	// confirmable means that the statement reads one row, does not depend on the tick, and is repeated by its caller after reading.ErrRowChanged.
	confirmable bool
}

// needsOrdinarySnapshot reports whether a read at a confirmed snapshot has failed in a way that an ordinary snapshot avoids.
func needsOrdinarySnapshot(err error) bool { return reading.RowChanged(err) || reading.Elsewhere(err) }

// queryAccess returns the keyAccess of a query. retries says that the caller handles reading.ErrRowChanged.
func (rd *Reader) queryAccess(p *plan.Plan, retries bool) keyAccess {
	o := reading.KeyedRelation(rd.catalog.Snapshot(), p)
	if o == nil || p.ReadsSystem() {
		return keyAccess{}
	}
	return keyAccess{o, retries && !readsTick(p)}
}

// keyAccess returns that of the statement's first attempt.
func (c *changeStatement) keyAccess() keyAccess {
	ch := c.ch
	inserts := c.given == nil && len(reading.InputsOf(ch.Plan)) == 0 // it looks up the keys of its rows
	// Only an ordinary snapshot provides functions such as nextval.
	if !inserts && !reading.ReadsOneRow(ch.Plan, ch.Table) || ch.Plan.ReadsSystem() {
		return keyAccess{}
	}
	// Constraints, policies and ON CONFLICT can read other rows, and the RETURNING of an INSERT can depend on the tick.
	plain := c.rules == nil && ch.PolicyReads == nil && ch.Conflict == nil && ch.OnConflict == syntax.ConflictError && ch.Returning == nil
	return keyAccess{ch.Table, plain && c.given == nil && !ch.Truncate && !readsTick(ch.Plan) && (!inserts || hasOneValuesRow(ch.Plan))}
}

// hasOneValuesRow reports whether a plan without inputs returns at most one row.
func hasOneValuesRow(p *plan.Plan) bool {
	ops := p.Stages[0].Ops
	multiplies := func(op plan.Op) bool { return op.Kind != plan.OpProject && op.Kind != plan.OpFilter } // such as generate_series
	return len(p.Stages) == 1 && ops[0].Values != nil && len(ops[0].Values.Rows) == 1 && !slices.ContainsFunc(ops[1:], multiplies)
}

// readsTick reports whether a plan uses the tick or now() in an expression.
func readsTick(p *plan.Plan) bool {
	var in func(e *plan.Expr) bool
	in = func(e *plan.Expr) bool {
		if e.Kind == plan.ExprTick || e.Kind == plan.ExprNow {
			return true
		}
		for i := range e.Args {
			if in(&e.Args[i]) {
				return true
			}
		}
		return false
	}
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			op := &p.Stages[i].Ops[j]
			var all []plan.Expr
			switch op.Kind {
			case plan.OpFilter:
				all = []plan.Expr{op.Filter.Pred}
			case plan.OpProject:
				all = op.Project.Exprs
			case plan.OpValues:
				all = slices.Concat(op.Values.Rows...)
			}
			for k := range all {
				if in(&all[k]) {
					return true
				}
			}
		}
	}
	return false
}
