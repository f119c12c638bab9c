package syntax

// CheckDef is CHECK (expression) as it was written. It may name any column of the table, also one that comes behind it.
type CheckDef struct {
	Name string // empty: PostgreSQL's, made of the table's and the column's
	At   int
	Expr Span
}

// check takes CHECK (expression).
func (c *cursor) check(name string) (CheckDef, error) {
	d := CheckDef{Name: name, At: c.Pos()}
	c.i++
	if err := c.need(tokenOpen, `"(" and the condition`); err != nil {
		return d, err
	}
	start, depth := c.i, 1
	for ; !c.done(); c.i++ {
		switch c.tokens[c.i].tok {
		case tokenOpen:
			depth++
		case tokenClose:
			depth--
		}
		if depth == 0 {
			break
		}
	}
	if c.i == start || c.done() {
		return d, c.expect("the condition and \")\"")
	}
	d.Expr = Span{c.tokens[start].from, c.tokens[c.i-1].to}
	c.i++
	c.accept("no", "inherit") // nothing inherits
	c.acceptIgnored(misleading, "the existing rows are checked too", "not", "valid")
	return d, nil
}
