package parser

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
)

// upkeepReasons explains, by tag, why a maintenance statement has no effect.
var upkeepReasons = map[string]string{
	"VACUUM": "logs are compacted automatically, and VACUUM FULL removes deleted rows on request", "ANALYZE": "the planner uses no statistics",
	"ANALYSE": "the planner uses no statistics", "CLUSTER": "rows are stored in the order of their key", "REINDEX": "indexes need no maintenance",
	"CHECKPOINT": "acknowledged changes are already on disk", "REFRESH MATERIALIZED VIEW": "the view is always up to date",
}

// upkeep parses PostgreSQL's maintenance statements, of which only VACUUM FULL has an effect.
func upkeep(c *cursor.Cursor) (syntax.Statement, error) {
	from, to := c.Start(), c.End()
	tree, err := pgparser.Parse(c.Src.Text[from:to])
	if err != nil {
		return nil, c.Src.GrammarError(err, from, to)
	}
	if len(tree.Stmts) != 1 {
		return nil, c.Expected("one statement")
	}
	p := &syntax.Provided{Base: c.Base(), Tag: strings.ToUpper(c.Word(0))}
	var named []*pgquery.RangeVar
	if r := tree.Stmts[0].Stmt.GetRefreshMatViewStmt(); r != nil {
		if r.SkipData {
			return nil, c.Src.Unsupported(from, "a materialized view is always populated", "WITH NO DATA in REFRESH MATERIALIZED VIEW is not supported")
		}
		p.Tag, named = "REFRESH MATERIALIZED VIEW", append(named, r.Relation)
	}
	for _, n := range tree.Stmts[0].Stmt.GetVacuumStmt().GetRels() {
		named = append(named, n.GetVacuumRelation().GetRelation())
	}
	if r := tree.Stmts[0].Stmt.GetClusterStmt().GetRelation(); r != nil {
		named = append(named, r)
	}
	if r := tree.Stmts[0].Stmt.GetReindexStmt(); r.GetKind() == pgquery.ReindexObjectType_REINDEX_OBJECT_TABLE {
		named = append(named, r.Relation)
	}
	for _, r := range named {
		p.Relations = append(p.Relations, clause.ResolveRangeVar(c, r, from+int(r.Location)))
	}
	for _, n := range tree.Stmts[0].Stmt.GetVacuumStmt().GetOptions() {
		o := n.GetDefElem()
		if on := o.Arg == nil || o.Arg.GetInteger().GetIval() != 0 || slices.Contains([]string{"true", "on"}, syntax.LowerASCII(o.Arg.GetString_().GetSval())); on && o.Defname == "full" {
			return &syntax.VacuumFull{Base: p.Base, Tables: p.Relations}, nil
		}
	}
	c.Src.NoteIgnored(from, syntax.StateNotice, p.Tag, upkeepReasons[p.Tag])
	return p, nil
}
