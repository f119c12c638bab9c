package convert

import (
	"fmt"
	"strconv"

	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// pageRange evaluates ctid BETWEEN '(m,0)'::tid AND '(n,0)'::tid, by which clients such as DuckDB divide a scan, to "true" or "false". All rows count as
// being on page 0, so ranges that cover a table return each row once. No other use of ctid is supported.
func pageRange(a *pgquery.A_Expr) (value string, ok bool) {
	column, bounds := a.Lexpr.GetColumnRef().GetFields(), a.Rexpr.GetList().GetItems()
	if a.Kind != pgquery.A_Expr_Kind_AEXPR_BETWEEN || len(column) != 1 || LastName(column) != "ctid" {
		return "", false
	}
	var pages [2]uint32
	for i, bound := range bounds {
		cast := bound.GetTypeCast()
		if _, err := fmt.Sscanf(cast.GetArg().GetAConst().GetSval().GetSval(), "(%d,0)", &pages[i]); err != nil || LastName(cast.TypeName.Names) != "tid" {
			return "", false
		}
	}
	return strconv.FormatBool(pages[0] == 0 && pages[1] > 0), true
}
