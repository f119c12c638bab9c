package convert

import (
	"cmp"
	"slices"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

// mergeStmt writes the branches as statements in PostgreSQL's own tree.
func (c *converter) mergeStmt(s *pgquery.MergeStmt, from, to int) (*syntax.Merge, error) {
	out := &syntax.Merge{Base: syntax.Base{Src: c.src, From: from, To: to}}
	for _, item := range s.ReturningList {
		if ref := item.GetResTarget().GetVal().GetColumnRef(); len(ref.GetFields()) == 1 && ref.Fields[0].GetAStar() != nil {
			return nil, c.src.Unsupported(c.at(ref.Location), "list the columns, or write table.*", "RETURNING * is not supported in MERGE, because it includes the source's columns")
		}
	}
	earlier := map[pgquery.MergeMatchKind][]*pgquery.Node{} // conditions of branches of the same kind; nil: one for all rows
	for _, n := range s.MergeWhenClauses {
		w := n.GetMergeWhenClause()
		where := []*pgquery.Node{}
		for _, cond := range earlier[w.MatchKind] {
			if cond == nil {
				return nil, c.src.Fail(from, syntax.StateSyntax, "", "unreachable WHEN clause specified after unconditional WHEN clause")
			}
			where = append(where, notTrue(cond))
		}
		earlier[w.MatchKind] = append(earlier[w.MatchKind], w.Condition)
		if w.Condition != nil {
			where = append(where, w.Condition)
		}
		if w.CommandType == pgquery.CmdType_CMD_NOTHING {
			continue
		}
		st, err := c.mergeBranch(s, w, where, from, to)
		if err != nil {
			return nil, err
		}
		out.Branches = append(out.Branches, st)
	}
	if len(out.Branches) > 1 {
		var err error
		if out.Source, err = c.selectStmt(&pgquery.SelectStmt{
			TargetList: []*pgquery.Node{target(pgquery.MakeAConstIntNode(1, -1))}, FromClause: []*pgquery.Node{s.SourceRelation}, WithClause: s.WithClause,
			Op: pgquery.SetOperation_SETOP_NONE, LimitOption: pgquery.LimitOption_LIMIT_OPTION_DEFAULT,
		}, from, to); err != nil {
			return nil, err
		}
	}
	if len(s.ReturningList) > 0 && len(out.Branches) == 0 {
		return nil, c.src.Unsupported(c.find("returning"), "omit it", "RETURNING is not supported in a MERGE that has only DO NOTHING actions")
	}
	return out, nil
}

// returned is what RETURNING gives of the rows that a branch changes: merge_action() is the same in all of them.
func returned(items []*pgquery.Node, action string) []*pgquery.Node {
	out := slices.Clone(items)
	for i, item := range items {
		if t := item.GetResTarget(); t.GetVal().GetMergeSupportFunc() != nil {
			named := pgquery.MakeResTargetNodeWithNameAndVal(cmp.Or(t.Name, "merge_action"), pgquery.MakeAConstStrNode(action, t.Location), t.Location)
			out[i] = named
		}
	}
	return out
}

func (c *converter) mergeBranch(s *pgquery.MergeStmt, w *pgquery.MergeWhenClause, where []*pgquery.Node, from, to int) (syntax.Statement, error) {
	sources := []*pgquery.Node{s.SourceRelation}
	switch w.MatchKind {
	case pgquery.MergeMatchKind_MERGE_WHEN_MATCHED:
		where = append([]*pgquery.Node{s.JoinCondition}, where...)
	case pgquery.MergeMatchKind_MERGE_WHEN_NOT_MATCHED_BY_SOURCE:
		where, sources = append([]*pgquery.Node{without(s.SourceRelation, s.JoinCondition)}, where...), nil
	default:
		where = append([]*pgquery.Node{without(rangeVar(s.Relation), s.JoinCondition)}, where...)
		return c.mergeInsert(s, w, allOf(where), from, to)
	}
	if w.CommandType == pgquery.CmdType_CMD_DELETE {
		return c.deleteStmt(&pgquery.DeleteStmt{Relation: s.Relation, UsingClause: sources, WhereClause: allOf(where), WithClause: s.WithClause,
			ReturningList: returned(s.ReturningList, "DELETE")}, from, to)
	}
	return c.updateStmt(&pgquery.UpdateStmt{
		Relation: s.Relation, TargetList: w.TargetList, FromClause: sources, WhereClause: allOf(where), WithClause: s.WithClause,
		ReturningList: returned(s.ReturningList, "UPDATE"),
	}, from, to)
}

// mergeInsert is INSERT INTO table (columns) SELECT values FROM source WHERE ...
func (c *converter) mergeInsert(s *pgquery.MergeStmt, w *pgquery.MergeWhenClause, where *pgquery.Node, from, to int) (syntax.Statement, error) {
	columns, items := []*pgquery.Node{}, []*pgquery.Node{}
	for i, v := range w.Values {
		switch {
		case v.GetSetToDefault() == nil:
			items = append(items, target(v))
			if i < len(w.TargetList) {
				columns = append(columns, w.TargetList[i])
			}
		case len(w.TargetList) == 0:
			return nil, c.src.Unsupported(c.at(v.GetSetToDefault().Location), "list the columns that do not use their defaults", "DEFAULT in MERGE ... INSERT without a list of columns is not supported")
		}
	}
	switch {
	case len(w.TargetList) > 0 && len(w.TargetList) != len(w.Values):
		return nil, c.src.Fail(from, syntax.StateSyntax, "", "INSERT of MERGE has %d columns and %d values", len(w.TargetList), len(w.Values))
	case len(items) == 0:
		return nil, c.src.Unsupported(from, "write a value for one of the columns", "INSERT DEFAULT VALUES in MERGE is not supported")
	}
	query := &pgquery.SelectStmt{
		TargetList: items, FromClause: []*pgquery.Node{s.SourceRelation}, WhereClause: where,
		Op: pgquery.SetOperation_SETOP_NONE, LimitOption: pgquery.LimitOption_LIMIT_OPTION_DEFAULT,
	}
	return c.insertStmt(&pgquery.InsertStmt{
		Relation: s.Relation, Cols: columns, SelectStmt: &pgquery.Node{Node: &pgquery.Node_SelectStmt{SelectStmt: query}}, WithClause: s.WithClause, Override: w.Override,
		ReturningList: returned(s.ReturningList, "INSERT"),
	}, from, to)
}

// without is NOT EXISTS (SELECT FROM relation WHERE condition).
func without(relation, condition *pgquery.Node) *pgquery.Node {
	one := pgquery.MakeResTargetNodeWithVal(pgquery.MakeAConstIntNode(1, -1), -1)
	query := &pgquery.SelectStmt{
		TargetList: []*pgquery.Node{one}, FromClause: []*pgquery.Node{relation}, WhereClause: condition,
		Op: pgquery.SetOperation_SETOP_NONE, LimitOption: pgquery.LimitOption_LIMIT_OPTION_DEFAULT,
	}
	exists := &pgquery.Node{Node: &pgquery.Node_SubLink{SubLink: &pgquery.SubLink{
		SubLinkType: pgquery.SubLinkType_EXISTS_SUBLINK, Subselect: &pgquery.Node{Node: &pgquery.Node_SelectStmt{SelectStmt: query}}, Location: -1,
	}}}
	return boolNode(pgquery.BoolExprType_NOT_EXPR, exists)
}

func notTrue(condition *pgquery.Node) *pgquery.Node {
	return &pgquery.Node{Node: &pgquery.Node_BooleanTest{BooleanTest: &pgquery.BooleanTest{Arg: condition, Booltesttype: pgquery.BoolTestType_IS_NOT_TRUE, Location: -1}}}
}

func allOf(conditions []*pgquery.Node) *pgquery.Node {
	if len(conditions) == 1 {
		return conditions[0]
	}
	return boolNode(pgquery.BoolExprType_AND_EXPR, conditions...)
}

func boolNode(kind pgquery.BoolExprType, args ...*pgquery.Node) *pgquery.Node {
	return &pgquery.Node{Node: &pgquery.Node_BoolExpr{BoolExpr: &pgquery.BoolExpr{Boolop: kind, Args: args, Location: -1}}}
}
