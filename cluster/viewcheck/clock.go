package viewcheck

import (
	"slices"
	"time"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// mayHaveMovedBack reports whether an expression computes a time from now() that may have been higher before. That happens at the end of a
// month, and where the offset of a time zone changes.
func mayHaveMovedBack(n *tree.Node, now time.Time) bool {
	return tree.Contains(n, func(n *tree.Node) bool {
		switch {
		case n.Kind != plan.ExprCall || !tree.UsesNow(n):
			return false
		case n.Func == "timezone":
			return changesOffset(n.Args[0], now)
		case n.Func == "date_trunc" && len(n.Args) == 3:
			return changesOffset(n.Args[2], now)
		}
		// The day of the month is known only for now() itself.
		earlyInMonth := now.Day() < 28 && slices.ContainsFunc(n.Args, isNow)
		return (n.Func == "add" || n.Func == "sub") && n.Type != record.IntervalT && !earlyInMonth && slices.ContainsFunc(n.Args, mayHaveMonths)
	})
}

func mayHaveMonths(n *tree.Node) bool {
	return n.Type == record.IntervalT && (n.Kind != plan.ExprConst || n.Value.Interval.Months != 0)
}

// isNow recognizes now() in a query with AsView.
func isNow(n *tree.Node) bool { return n.Func == "date_bin" && n.Args[1].Kind == plan.ExprNow }

// changesOffset reports whether a time zone may have different offsets within a day of a time.
func changesOffset(name *tree.Node, at time.Time) bool {
	zone, err := time.LoadLocation(string(name.Value.Bytes))
	if name.Kind != plan.ExprConst || name.Type != record.Text || err != nil {
		return true
	}
	_, earlier := at.Add(-24 * time.Hour).In(zone).Zone()
	_, later := at.Add(24 * time.Hour).In(zone).Zone()
	return earlier != later
}
