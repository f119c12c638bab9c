package convert

import (
	"slices"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// a ASOF [LEFT] JOIN b ON a.k = b.k AND a.t >= b.t joins each row of a with the one row of b whose time is nearest: it is
// a [LEFT] JOIN LATERAL (SELECT * FROM b WHERE a.k = b.k AND a.t >= b.t ORDER BY b.t DESC LIMIT 1) b. PostgreSQL's grammar lacks ASOF, which is
// taken out of the text before.

// acceptAsof takes ASOF, if it stands before a JOIN.
func acceptAsof(c *cursor.Cursor) bool {
	next := c.Word(c.Index + 1)
	if c.Peek() != "asof" || !slices.Contains([]string{"join", "inner", "left", "right", "full"}, next) {
		return false
	}
	c.Index++
	return true
}

// asofMark identifies the join from whose text ASOF was removed.
type asofMark struct {
	at int // of the right side
	// PostgreSQL's tree has no position for a subquery, so that is recognized by its alias and the position of the condition.
	alias string
	on    syntax.Span
	used  bool
	// With LATERAL, the subquery may choose the nearest row itself. ASOF then has no effect unless ON has an inequality.
	lateral bool
}

const asofUsage = "write FROM a ASOF JOIN b ON a.key = b.key AND a.time >= b.time"

// asofRightSide describes the right side of the JOIN that comes next.
func asofRightSide(c *cursor.Cursor) (asofMark, error) {
	i := c.Index
	for i < c.Index+3 && c.Word(i) != "join" {
		i++
	}
	lateral := c.Word(i+1) == "lateral"
	if lateral {
		i++
	}
	if i++; i >= len(c.Tokens) {
		return asofMark{}, c.Expected("JOIN and a relation")
	}
	mark := asofMark{at: c.Tokens[i].From, lateral: lateral}
	if c.Tokens[i].Kind != token.Open {
		return mark, nil
	}
	if i = c.Closing(i) + 1; c.Word(i) == "as" {
		i++
	}
	if i == 0 || i >= len(c.Tokens) || c.Word(i) == "on" {
		if lateral {
			return mark, nil
		}
		return mark, c.Src.Fail(mark.at, syntax.StateSyntax, "write ASOF JOIN (SELECT ...) AS b ON ...", "a subquery in ASOF JOIN must have an alias")
	}
	mark.alias = syntax.Identifier(c.Src.Text[c.Tokens[i].From:c.Tokens[i].To])
	for mark.on.From = c.Tokens[i].To; i < len(c.Tokens) && c.Tokens[i].Kind != token.Close && c.Word(i) != "join"; i++ {
		if c.Tokens[i].Kind == token.Open {
			i = max(i, c.Closing(i))
		}
		mark.on.To = c.Tokens[i].To
	}
	return mark, nil
}

// takeAsof converts a join that was written with ASOF.
func (c *converter) takeAsof(f *syntax.FromItem) error {
	i := slices.IndexFunc(c.asof, func(m asofMark) bool {
		if f.Right.Kind != syntax.FromSubquery {
			return f.Right.Kind != syntax.FromJoin && (f.Right.NameAt == m.at || m.lateral && f.Right.Pos() == m.at)
		}
		return f.On != nil && f.Right.Alias == m.alias && m.on.From <= f.On.Pos() && f.On.Pos() < m.on.To
	})
	if i < 0 {
		if f.Right.Lateral && f.Right.Alias == "" || f.On == nil { // such a subquery cannot be identified
			c.skipLateralAsof(f)
		}
		return nil
	}
	if c.asof[i].used = true; c.asof[i].lateral && !hasInequality(f.On) {
		return nil
	}
	return c.asofJoin(f)
}

// skipLateralAsof accepts the next unused ASOF JOIN LATERAL if the join has no inequality.
func (c *converter) skipLateralAsof(f *syntax.FromItem) {
	i := slices.IndexFunc(c.asof, func(m asofMark) bool { return m.lateral && !m.used && m.alias == f.Right.Alias })
	if i >= 0 && !hasInequality(f.On) {
		c.asof[i].used = true
	}
}

var inequalities = []string{"<", "<=", ">", ">="}

// hasInequality reports whether a condition, which may be nil, has an inequality.
func hasInequality(e syntax.Expr) bool {
	if l, ok := e.(*syntax.Logic); ok {
		return slices.ContainsFunc(l.Args, hasInequality)
	}
	o, ok := e.(*syntax.Operator)
	return ok && slices.Contains(inequalities, o.Op)
}

// asofUsed rejects an ASOF that no join has taken, and that would therefore be ignored.
func (c *converter) asofUsed() error {
	for _, m := range c.asof {
		if !m.used {
			return c.malformedAsof(m.at)
		}
	}
	return nil
}

func (c *converter) malformedAsof(pos int) error {
	return c.src.Fail(pos, syntax.StateSyntax, asofUsage, "ASOF JOIN must be an inner or left join to a relation or a subquery, with an ON clause")
}

// asofJoin makes the right side of f the subquery.
func (c *converter) asofJoin(f *syntax.FromItem) error {
	right := f.Right
	if right.Kind != syntax.FromRelation && right.Kind != syntax.FromSubquery || f.Join != syntax.SyntaxInner && f.Join != syntax.SyntaxLeft || f.On == nil {
		return c.malformedAsof(right.Pos())
	}
	conditions := []syntax.Expr{f.On}
	if l, ok := f.On.(*syntax.Logic); ok && l.Op == syntax.LogicAnd {
		conditions = l.Args
	}
	var nearest, oneSided []syntax.OrderItem
	for _, e := range conditions {
		o, ok := e.(*syntax.Operator)
		if !ok || !slices.Contains(inequalities, o.Op) {
			continue
		}
		ofRight := func(c *syntax.ColumnRef) bool { return c.Table == syntax.TableName(right) }
		item, other := syntax.OrderItem{Expr: o.Right, Desc: o.Op[0] == '>'}, o.Left
		if hasColumn(other, ofRight) {
			item, other = syntax.OrderItem{Expr: o.Left, Desc: !item.Desc}, o.Right
		}
		switch {
		case !hasColumn(item.Expr, ofRight) || hasColumn(other, ofRight):
		case hasColumn(other, func(*syntax.ColumnRef) bool { return true }):
			nearest = append(nearest, item)
		default:
			oneSided = append(oneSided, item)
		}
	}
	if len(nearest) == 0 { // otherwise a comparison with a constant or with now() is only a filter
		nearest = oneSided
	}
	if len(nearest) != 1 {
		return c.src.Fail(f.On.Pos(), syntax.StateSyntax, asofUsage, "ASOF JOIN requires exactly one <, <=, > or >= comparison with a qualified column of %q", syntax.TableName(right))
	}
	pos := syntax.At(right.Pos())
	sub := &syntax.Select{
		Base: syntax.Base{Src: c.src, From: right.Pos(), To: c.to}, At: right.Pos(), Items: []syntax.SelectItem{{Expr: &syntax.Star{At: pos}}},
		From: []*syntax.FromItem{right}, Where: f.On, OrderBy: nearest, Limit: &syntax.Constant{At: pos, Kind: syntax.LitNumber, Text: "1"},
	}
	f.Right = &syntax.FromItem{At: pos, Kind: syntax.FromSubquery, Sub: sub, Lateral: true, Alias: syntax.TableName(right)}
	f.On, f.Nearest = &syntax.Constant{At: pos, Kind: syntax.LitBool, Text: "true"}, true
	return nil
}

// hasColumn reports whether an expression refers to a column that is accepted.
func hasColumn(e syntax.Expr, accept func(*syntax.ColumnRef) bool) bool {
	switch e := e.(type) {
	case *syntax.ColumnRef:
		return accept(e)
	case *syntax.Operator:
		return e.Left != nil && hasColumn(e.Left, accept) || hasColumn(e.Right, accept)
	case *syntax.CastTo:
		return hasColumn(e.Arg, accept)
	case *syntax.FieldOf:
		return hasColumn(e.Row, accept)
	case *syntax.Call:
		return slices.ContainsFunc(e.Args, func(arg syntax.Expr) bool { return hasColumn(arg, accept) })
	}
	return false
}
