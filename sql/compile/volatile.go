package compile

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// IsVolatile reports whether a query calls a function such as random or nextval, directly or through views and functions. An invalid query does not.
func IsVolatile(query *syntax.Select, c sql.Catalog) bool {
	return slices.ContainsFunc(boundNodes(query, c, sql.LocaleOf(c)), func(n *tree.Node) bool {
		_, volatile := plan.Volatile(n.Func)
		return volatile || plan.TakesNumbers(n.Func)
	})
}
