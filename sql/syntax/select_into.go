package syntax

// selectInto returns what SELECT ... INTO [TEMPORARY | UNLOGGED] [TABLE] name ... stands for, which is CREATE TABLE ... AS; nil: it is another query.
func (c *cursor) selectInto() (Statement, error) {
	at := -1
	for i, depth := 0, 0; i < len(c.tokens) && at < 0; i++ {
		switch before := c.word(i - 1); {
		case c.tokens[i].tok == tokenOpen:
			depth++
		case c.tokens[i].tok == tokenClose:
			depth--
		case depth == 0 && c.word(i) == "into" && before != "insert" && before != "merge":
			at = i
		case depth == 0 && c.word(i) == "from":
			return nil, nil
		}
	}
	if at < 0 {
		return nil, nil
	}
	c.i = at + 1
	what := "CREATE TABLE "
	if _ = c.accept("local") || c.accept("global"); c.accept("temporary") || c.accept("temp") {
		what = "CREATE TEMPORARY TABLE "
	}
	c.acceptIgnored(harmless, "every table has a log", "unlogged")
	c.accept("table")
	name := c.Pos()
	if _, _, err := c.newRelation("the table's name"); err != nil {
		return nil, err
	}
	end := c.tokens[c.i-1].to
	text := what + c.src.Text[name:end] + " AS " + c.src.Text[c.tokens[0].from:c.tokens[at].from] + c.src.Text[end:c.end()]
	list, err := c.src.Parser().Parse(text)
	if err != nil {
		return nil, err
	}
	return list[0], nil
}
