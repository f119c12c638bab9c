package txn

import (
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// ReportWarnings ends a statement, which has failed unless err is nil. It sends the reading.Snapshot.Warnings of the statement's query.
func (rd *Reader) ReportWarnings(out result.Output, err error) error {
	snap := rd.warning
	if rd.warning = nil; err != nil || snap == nil {
		return err
	}
	return result.Warn(out, snap.Warnings())
}

// mayWarn reports whether a query can have warnings. The other queries of a statement, such as the checks of its constraints, cannot.
func mayWarn(p *plan.Plan, snap *reading.Snapshot) bool {
	return snap.Late != nil || snap.System != nil && p.HasExpr(func(e plan.Expr) bool { return e.Func == syntax.PromQLFunction })
}
