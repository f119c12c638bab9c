package convert

import (
	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

// lockingClause converts FOR UPDATE and FOR SHARE; nil: there is neither.
func (c *converter) lockingClause(nodes []*pgquery.Node) *syntax.Locking {
	if len(nodes) == 0 {
		return nil
	}
	out, all := &syntax.Locking{At: syntax.At(c.find("update", "share")), Shared: true}, false
	for _, n := range nodes {
		l := n.GetLockingClause()
		out.Shared = out.Shared && (l.Strength == pgquery.LockClauseStrength_LCS_FORSHARE || l.Strength == pgquery.LockClauseStrength_LCS_FORKEYSHARE)
		out.NoWait = out.NoWait || l.WaitPolicy == pgquery.LockWaitPolicy_LockWaitError
		out.SkipLocked = !out.NoWait && (out.SkipLocked || l.WaitPolicy == pgquery.LockWaitPolicy_LockWaitSkip)
		for _, r := range l.LockedRels {
			out.Of = append(out.Of, r.GetRangeVar().Relname)
		}
		all = all || len(l.LockedRels) == 0
	}
	if all {
		out.Of = nil
	}
	return out
}

// subquery is selectStmt for a query within another statement.
func (c *converter) subquery(s *pgquery.SelectStmt, from, to int) (*syntax.Select, error) {
	out, err := c.selectStmt(s, from, to)
	if err == nil && out.Lock != nil {
		c.src.NoteLocking(out)
	}
	return out, err
}
