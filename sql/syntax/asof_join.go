package syntax

import "slices"

// a ASOF [LEFT] JOIN b ON a.k = b.k AND a.t >= b.t joins each row of a with the one row of b whose time is nearest: it is
// a [LEFT] JOIN LATERAL (SELECT * FROM b WHERE a.k = b.k AND a.t >= b.t ORDER BY b.t DESC LIMIT 1) b. PostgreSQL's grammar lacks ASOF, which is
// taken out of the text before.

// asofJoin takes ASOF, if it stands before a JOIN.
func (c *cursor) asofJoin() bool {
	next := c.word(c.i + 1)
	if c.word(c.i) != "asof" || !slices.Contains([]string{"join", "inner", "left", "right", "full"}, next) {
		return false
	}
	c.i++
	return true
}

// asofMark identifies the join from whose text ASOF was removed.
type asofMark struct {
	at int // of the right side
	// PostgreSQL's tree has no position for a subquery, so that is recognized by its alias and the position of the condition.
	alias string
	on    Span
	used  bool
}

const asofUsage = "write FROM a ASOF JOIN b ON a.key = b.key AND a.time >= b.time"

// joined describes the right side of the JOIN that comes next.
func (c *cursor) joined() (asofMark, error) {
	i := c.i
	for i < c.i+3 && c.word(i) != "join" {
		i++
	}
	if i++; i >= len(c.tokens) {
		return asofMark{}, c.expect("JOIN and a relation")
	}
	mark := asofMark{at: c.tokens[i].from}
	if c.tokens[i].tok != tokenOpen {
		return mark, nil
	}
	if i = c.closing(i) + 1; c.word(i) == "as" {
		i++
	}
	if i == 0 || i >= len(c.tokens) || c.word(i) == "on" {
		return mark, c.src.Fail(mark.at, StateSyntax, "write ASOF JOIN (SELECT ...) AS b ON ...", "a subquery in ASOF JOIN must have an alias")
	}
	mark.alias, c.src.NewSyntax = identifier(c.src.Text[c.tokens[i].from:c.tokens[i].to]), "ASOF JOIN with a subquery"
	for mark.on.From = c.tokens[i].to; i < len(c.tokens) && c.tokens[i].tok != tokenClose && c.word(i) != "join"; i++ {
		if c.tokens[i].tok == tokenOpen {
			i = max(i, c.closing(i))
		}
		mark.on.To = c.tokens[i].to
	}
	return mark, nil
}

// takeAsof reports whether a join was written with ASOF.
func (c *converter) takeAsof(f *FromItem) bool {
	i := slices.IndexFunc(c.asof, func(m asofMark) bool {
		if f.Right.Kind != FromSubquery {
			return f.Right.Kind != FromJoin && f.Right.NameAt == m.at
		}
		return f.On != nil && f.Right.Alias == m.alias && m.on.From <= f.On.Pos() && f.On.Pos() < m.on.To
	})
	if i >= 0 {
		c.asof[i].used = true
	}
	return i >= 0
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
	return c.src.Fail(pos, StateSyntax, asofUsage, "ASOF JOIN must be an inner or left join to a relation or a subquery, with an ON clause")
}

// asofJoin makes the right side of f the subquery.
func (c *converter) asofJoin(f *FromItem) error {
	right := f.Right
	if right.Kind != FromRelation && right.Kind != FromSubquery || f.Join != SyntaxInner && f.Join != SyntaxLeft || f.On == nil {
		return c.malformedAsof(right.Pos())
	}
	conditions := []Expr{f.On}
	if l, ok := f.On.(*Logic); ok && l.Op == LogicAnd {
		conditions = l.Args
	}
	var nearest, oneSided []OrderItem
	for _, e := range conditions {
		o, ok := e.(*Operator)
		if !ok || !slices.Contains([]string{"<", "<=", ">", ">="}, o.Op) {
			continue
		}
		ofRight := func(c *ColumnRef) bool { return c.Table == TableName(right) }
		item, other := OrderItem{Expr: o.Right, Desc: o.Op[0] == '>'}, o.Left
		if hasColumn(other, ofRight) {
			item, other = OrderItem{Expr: o.Left, Desc: !item.Desc}, o.Right
		}
		switch {
		case !hasColumn(item.Expr, ofRight) || hasColumn(other, ofRight):
		case hasColumn(other, func(*ColumnRef) bool { return true }):
			nearest = append(nearest, item)
		default:
			oneSided = append(oneSided, item)
		}
	}
	if len(nearest) == 0 { // otherwise a comparison with a constant or with now() is only a filter
		nearest = oneSided
	}
	if len(nearest) != 1 {
		return c.src.Fail(f.On.Pos(), StateSyntax, asofUsage, "ASOF JOIN requires exactly one <, <=, > or >= comparison with a qualified column of %q", TableName(right))
	}
	pos := At(right.Pos())
	sub := &Select{
		Base: Base{Src: c.src, From: right.Pos(), To: c.to}, At: right.Pos(), Items: []SelectItem{{Expr: &Star{At: pos}}},
		From: []*FromItem{right}, Where: f.On, OrderBy: nearest, Limit: &Constant{At: pos, Kind: LitNumber, Text: "1"},
	}
	f.Right = &FromItem{At: pos, Kind: FromSubquery, Sub: sub, Lateral: true, Alias: TableName(right)}
	f.On, f.Nearest = &Constant{At: pos, Kind: LitBool, Text: "true"}, true
	return nil
}

// hasColumn reports whether an expression refers to a column that is accepted.
func hasColumn(e Expr, accept func(*ColumnRef) bool) bool {
	switch e := e.(type) {
	case *ColumnRef:
		return accept(e)
	case *Operator:
		return e.Left != nil && hasColumn(e.Left, accept) || hasColumn(e.Right, accept)
	case *CastTo:
		return hasColumn(e.Arg, accept)
	case *FieldOf:
		return hasColumn(e.Row, accept)
	case *Call:
		return slices.ContainsFunc(e.Args, func(arg Expr) bool { return hasColumn(arg, accept) })
	}
	return false
}
