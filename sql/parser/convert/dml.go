package convert

import (
	"strconv"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

// UPDATE, DELETE and INSERT ... SELECT are planned as the query that finds their rows, so they are rewritten into one
// in PostgreSQL's own tree.

// updateStmt converts UPDATE table [AS alias] SET ... [FROM ...] [WHERE ...].
func (c *converter) updateStmt(s *pgquery.UpdateStmt, from, to int) (*syntax.Update, error) {
	out := &syntax.Update{Base: syntax.Base{Src: c.src, From: from, To: to}}
	rel, err := c.changedRelation(s.Relation)
	if err != nil {
		return nil, err
	}
	if rel.Past != nil {
		return nil, c.src.Unsupported(rel.Past.Pos(), "changes always apply to the current rows", "AS OF is not supported for the target table")
	}
	out.Table, out.TableAt = rel.Name, rel.Pos()
	if out.Returning, err = c.selectItems(s.ReturningList); err != nil {
		return nil, err
	}
	set, values, err := c.setClause(s.TargetList)
	if err != nil {
		return nil, err
	}
	out.Set = set
	items := []*pgquery.Node{starOf(s.Relation)}
	for _, v := range values {
		items = append(items, target(v))
	}
	out.Rows, err = c.rowsOf(&pgquery.SelectStmt{
		TargetList: items, FromClause: append([]*pgquery.Node{rangeVar(s.Relation)}, s.FromClause...),
		WhereClause: s.WhereClause, WithClause: s.WithClause,
	}, from, to)
	return out, err
}

// deleteStmt converts DELETE FROM table [AS alias] [USING ...] [WHERE ...].
func (c *converter) deleteStmt(s *pgquery.DeleteStmt, from, to int) (*syntax.Delete, error) {
	out := &syntax.Delete{Base: syntax.Base{Src: c.src, From: from, To: to}}
	rel, err := c.changedRelation(s.Relation)
	if err != nil {
		return nil, err
	}
	if rel.Past != nil {
		return nil, c.src.Unsupported(rel.Past.Pos(), "changes always apply to the current rows", "AS OF is not supported for the target table")
	}
	out.Table, out.TableAt = rel.Name, rel.Pos()
	if out.Returning, err = c.selectItems(s.ReturningList); err != nil {
		return nil, err
	}
	out.Rows, err = c.rowsOf(&pgquery.SelectStmt{
		TargetList: []*pgquery.Node{starOf(s.Relation)}, FromClause: append([]*pgquery.Node{rangeVar(s.Relation)}, s.UsingClause...),
		WhereClause: s.WhereClause, WithClause: s.WithClause,
	}, from, to)
	return out, err
}

// insertQuery converts the SELECT of INSERT ... SELECT, wrapped so that its columns can be cast whatever its clauses.
func (c *converter) insertQuery(s *pgquery.SelectStmt, with *pgquery.WithClause, from, to int) (*syntax.Select, error) {
	sub := &pgquery.RangeSubselect{
		Subquery: &pgquery.Node{Node: &pgquery.Node_SelectStmt{SelectStmt: s}}, Alias: &pgquery.Alias{Aliasname: "query"},
	}
	star := &pgquery.ColumnRef{Fields: []*pgquery.Node{{Node: &pgquery.Node_AStar{AStar: &pgquery.A_Star{}}}}}
	return c.rowsOf(&pgquery.SelectStmt{
		TargetList: []*pgquery.Node{target(&pgquery.Node{Node: &pgquery.Node_ColumnRef{ColumnRef: star}})},
		FromClause: []*pgquery.Node{{Node: &pgquery.Node_RangeSubselect{RangeSubselect: sub}}}, WithClause: with,
	}, from, to)
}

// changedRelation converts the name of the relation whose rows a statement changes.
func (c *converter) changedRelation(r *pgquery.RangeVar) (*syntax.FromItem, error) {
	c.changed = r
	return c.relation(r)
}

func (c *converter) rowsOf(s *pgquery.SelectStmt, from, to int) (*syntax.Select, error) {
	s.Op, s.LimitOption = pgquery.SetOperation_SETOP_NONE, pgquery.LimitOption_LIMIT_OPTION_DEFAULT
	out, err := c.selectStmt(s, from, to)
	if err != nil {
		return nil, err
	}
	out.Items[0].Expr.(*syntax.Star).Whole = true
	return out, nil
}

// starOf is r.* as a column of a select list.
func starOf(r *pgquery.RangeVar) *pgquery.Node {
	name := r.Relname
	if r.Alias != nil {
		name = r.Alias.Aliasname
	}
	ref := &pgquery.ColumnRef{Location: r.Location, Fields: []*pgquery.Node{
		pgquery.MakeStrNode(name), {Node: &pgquery.Node_AStar{AStar: &pgquery.A_Star{}}},
	}}
	return target(&pgquery.Node{Node: &pgquery.Node_ColumnRef{ColumnRef: ref}})
}

func target(val *pgquery.Node) *pgquery.Node {
	return &pgquery.Node{Node: &pgquery.Node_ResTarget{ResTarget: &pgquery.ResTarget{Val: val}}}
}

func rangeVar(r *pgquery.RangeVar) *pgquery.Node {
	return &pgquery.Node{Node: &pgquery.Node_RangeVar{RangeVar: r}}
}

// selectItems converts the list of RETURNING.
func (c *converter) selectItems(list []*pgquery.Node) ([]syntax.SelectItem, error) {
	var out []syntax.SelectItem
	for _, n := range list {
		t := n.GetResTarget()
		e, err := c.selectExpr(t.Val)
		if err != nil {
			return nil, err
		}
		out = append(out, syntax.SelectItem{Expr: e, Alias: t.Name})
	}
	return out, nil
}

// columnOf is what SET (a, b) = (1, 2), or = (SELECT x, y ...), gives one of the columns; nil where there are more or fewer values.
func columnOf(m *pgquery.MultiAssignRef) *pgquery.Node {
	if row := m.Source.GetRowExpr(); row != nil && len(row.Args) == int(m.Ncolumns) {
		return row.Args[m.Colno-1]
	}
	s := m.Source.GetSubLink()
	stmt := s.GetSubselect().GetSelectStmt()
	if stmt == nil || len(stmt.TargetList) > 0 && len(stmt.TargetList) != int(m.Ncolumns) {
		return nil
	}
	names := make([]*pgquery.Node, m.Ncolumns)
	for i := range names {
		names[i] = pgquery.MakeStrNode("c" + strconv.Itoa(i))
	}
	location := s.Location
	from := &pgquery.RangeSubselect{Subquery: s.Subselect, Alias: &pgquery.Alias{Aliasname: "values", Colnames: names}}
	one := &pgquery.SelectStmt{
		TargetList: []*pgquery.Node{pgquery.MakeResTargetNodeWithVal(pgquery.MakeColumnRefNode([]*pgquery.Node{names[m.Colno-1]}, location), location)},
		FromClause: []*pgquery.Node{{Node: &pgquery.Node_RangeSubselect{RangeSubselect: from}}},
		Op:         pgquery.SetOperation_SETOP_NONE, LimitOption: pgquery.LimitOption_LIMIT_OPTION_DEFAULT,
	}
	return &pgquery.Node{Node: &pgquery.Node_SubLink{SubLink: &pgquery.SubLink{
		SubLinkType: pgquery.SubLinkType_EXPR_SUBLINK, Location: location, Subselect: &pgquery.Node{Node: &pgquery.Node_SelectStmt{SelectStmt: one}},
	}}}
}

// assignedPart returns the fields in column.a.b = x, or the subscripts in column[i][j] = x.
func (c *converter) assignedPart(t *pgquery.ResTarget) (field []string, index []syntax.Expr, err error) {
	for _, part := range t.Indirection {
		if i := part.GetAIndices(); i != nil && !i.IsSlice {
			e, err := c.expr(i.Uidx)
			if err != nil {
				return nil, nil, err
			}
			index = append(index, e)
		} else if part.GetString_() != nil {
			field = append(field, part.GetString_().GetSval())
		}
	}
	n := len(t.Indirection)
	if n > 0 && (n != len(field) && n != len(index) || t.Val.GetSetToDefault() != nil) {
		return nil, nil, c.src.Unsupported(c.at(t.Location), "set the whole column",
			"assignment to an array slice and assignment of DEFAULT to part of a column are not supported")
	}
	return field, index, nil
}

// setClause converts the list of SET; DEFAULT is NULL among the values.
func (c *converter) setClause(list []*pgquery.Node) (set []syntax.Assignment, values []*pgquery.Node, err error) {
	for _, n := range list {
		t := n.GetResTarget()
		pos := c.at(t.Location)
		field, index, err := c.assignedPart(t)
		if err != nil {
			return nil, nil, err
		}
		val := t.Val
		if m := val.GetMultiAssignRef(); m != nil { // SET (a, b) = (1, 2)
			if val = columnOf(m); val == nil {
				return nil, nil, c.src.Fail(pos, syntax.StateSyntax, "", "number of columns does not match number of values")
			}
		}
		a := syntax.Assignment{ColumnRef: syntax.ColumnRef{At: syntax.At(pos), Name: t.Name}, Field: field, Index: index, ToDefault: val.GetSetToDefault() != nil}
		if a.ToDefault {
			val = &pgquery.Node{Node: &pgquery.Node_AConst{AConst: &pgquery.A_Const{Isnull: true, Location: t.Location}}}
		}
		set, values = append(set, a), append(values, val)
	}
	return set, values, nil
}

// onConflict converts ON CONFLICT [(columns) | ON CONSTRAINT name] DO NOTHING | DO UPDATE SET ... [WHERE ...].
func (c *converter) onConflict(out *syntax.Insert, s *pgquery.OnConflictClause) error {
	if s == nil {
		return nil
	}
	out.ConflictAt = c.find("conflict")
	out.OnConflict = syntax.ConflictNothing
	if s.Infer != nil {
		var err error
		if out.ConflictIf, err = c.optional(s.Infer.WhereClause); err != nil {
			return err
		}
		out.Constraint = s.Infer.Conname
		for _, n := range s.Infer.IndexElems {
			e := n.GetIndexElem()
			if e.GetName() == "" {
				return c.src.Unsupported(out.ConflictAt, "name the columns of the primary key", "ON CONFLICT with an expression is not supported")
			}
			out.Conflict = append(out.Conflict, syntax.ColumnRef{At: syntax.At(out.ConflictAt), Name: e.Name})
		}
	}
	if s.Action != pgquery.OnConflictAction_ONCONFLICT_UPDATE {
		return nil
	}
	out.OnConflict = syntax.ConflictUpdate
	if s.Infer == nil {
		return c.src.Fail(out.ConflictAt, syntax.StateSyntax, "name the columns of the primary key: ON CONFLICT (key) DO UPDATE", "ON CONFLICT DO UPDATE requires inference specification or constraint name")
	}
	set, values, err := c.setClause(s.TargetList)
	if err != nil {
		return err
	}
	out.Set = set
	for _, v := range values {
		e, err := c.expr(v)
		if err != nil {
			return err
		}
		out.SetTo = append(out.SetTo, e)
	}
	out.UpdateWhere, err = c.optional(s.WhereClause)
	return err
}
