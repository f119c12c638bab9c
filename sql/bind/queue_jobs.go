package bind

import (
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// queueJobs binds queue_jobs('queue'). The node that runs the query supplies its rows, as it does those of pg_catalog.
func (a *Analyzer) queueJobs(f *syntax.FromItem, e *env) (r *tree.Rel, cols []scopeColumn, err error) {
	if a.callsUserDefined(f) {
		return a.fromSubquery(f.UserDefined, e)
	}
	if f.Name == "" {
		return nil, nil, a.Src.Fail(f.Pos(), syntax.StateNoFunction, "write queue_jobs('queue')", "the argument of queue_jobs must be the name of a queue in single quotes")
	}
	var q *sql.Queue
	// The catalog does not record what depends on a queue, so a stored query could outlive its columns. The privileges are always the session's.
	if !a.Live && !a.Stored && a.through == nil && a.runAs.definer == nil && len(a.policies) == 0 {
		if q, err = sql.FindQueue(a.catalog, f.Name); err != nil {
			return nil, nil, err
		}
	}
	if q == nil {
		return nil, nil, a.Src.Unsupported(f.Pos(), "use it in an ad hoc query", "queue_jobs is not supported in the definition of a view, alert, sink, policy or SECURITY DEFINER function")
	}
	declared := len(q.Columns)
	if f.Sub != nil {
		var given *tree.Query
		if given, err = a.givenQuery(f.Sub); err == nil {
			r, cols, declared = given.Rel, a.scopeOf(given.Outs, f.Alias), len(given.Outs)-1
		}
	} else {
		listed, hidden := sql.JobColumns(q.Columns)
		for _, name := range []string{sql.JobShard, sql.JobOffset, sql.JobAttempts, sql.JobRevision} {
			if f.Log {
				hidden = append(hidden, record.Field{Name: name, Type: record.BigInt})
			}
		}
		if r, cols, err = a.scanSystem(f, &sql.Object{Kind: syntax.ObjectSystem, ID: q.ID, Name: f.Name, Columns: slices.Concat(q.Columns, listed), Hidden: hidden}); err == nil {
			r.Scan.Object.Columns = q.Columns
		}
	}
	if err == nil && q.Limits.FiltersRows() {
		r, err = a.filterByPolicies(r, cols[:declared], q.Limits, access.Select)
		err = policyError(q.Source, err)
	}
	return r, cols, err
}
