package parser

import (
	"strconv"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func (sc *script) declareCursor(c *cursor.Cursor) (*syntax.DeclareCursor, error) {
	d := &syntax.DeclareCursor{Base: c.Base()}
	c.Index = 1
	var err error
	if d.Name, _, err = c.Name("the name of a cursor"); err != nil {
		return nil, err
	}
	for !c.Accept("cursor") {
		switch {
		case c.Accept("binary"):
			d.Binary = true
		case c.Accept("insensitive"), c.Accept("asensitive"):
		case c.Accept("scroll"):
			d.Scroll = true
		case c.Accept("no", "scroll"):
			d.NoScroll = true
		default:
			return nil, c.Expected("CURSOR")
		}
	}
	if d.Scroll && d.NoScroll {
		return nil, c.Src.Fail(c.Base().From, syntax.StateSyntax, "", "cannot specify both SCROLL and NO SCROLL")
	}
	if c.Accept("with", "hold") {
		d.Hold = true
	} else {
		c.Accept("without", "hold")
	}
	if !c.Accept("for") {
		return nil, c.Expected("FOR and a query")
	}
	d.Query, err = sc.inner(c, "a query")
	return d, err
}

func fetch(c *cursor.Cursor) (*syntax.Fetch, error) {
	f := &syntax.Fetch{Base: c.Base(), Move: c.Word(0) == "move", Count: 1}
	c.Index = 1
	var err error
	if c.Index+1 < len(c.Tokens) { // a cursor may have one of these names
		err = fetchWhat(c, f)
	}
	if err != nil {
		return nil, err
	}
	if !c.Accept("from") {
		c.Accept("in")
	}
	if f.Cursor, _, err = c.Name("the name of a cursor"); err != nil {
		return nil, err
	}
	return f, c.Finish()
}

// fetchWhat reads which rows are meant.
func fetchWhat(c *cursor.Cursor, f *syntax.Fetch) (err error) {
	switch {
	case c.Accept("next"):
	case c.Accept("prior"):
		f.Count = -1
	case c.Accept("first"):
		f.From = syntax.FetchAbsolute
	case c.Accept("last"):
		f.From, f.Count = syntax.FetchAbsolute, -1
	case c.Accept("absolute"):
		f.From = syntax.FetchAbsolute
		f.Count, err = fetchCount(c, true)
	case c.Accept("relative"):
		f.From = syntax.FetchRelative
		f.Count, err = fetchCount(c, true)
	case c.Accept("backward"):
		f.Count, err = fetchCount(c, false)
		f.Count = -f.Count
	default:
		c.Accept("forward")
		f.Count, err = fetchCount(c, false)
	}
	return err
}

// fetchCount reads a number of rows, or ALL; without a number it is one row, if that may be left out.
func fetchCount(c *cursor.Cursor, needed bool) (int64, error) {
	if !needed && c.Accept("all") {
		return syntax.FetchAll, nil
	}
	sign := int64(1)
	if c.AcceptToken(token.Minus) {
		sign, needed = -1, true
	}
	if !c.Is(token.Integer) {
		if needed {
			return 0, c.Expected("a number of rows")
		}
		return 1, nil
	}
	n, err := strconv.ParseInt(c.Text(c.Index), 10, 64)
	if err != nil {
		return 0, c.Expected("a number of rows")
	}
	c.Index++
	return sign * n, nil
}

func closeCursor(c *cursor.Cursor) (*syntax.CloseCursor, error) {
	s := &syntax.CloseCursor{Base: c.Base()}
	c.Index = 1
	if c.Accept("all") {
		return s, c.Finish()
	}
	var err error
	if s.Name, _, err = c.Name("the name of a cursor"); err != nil {
		return nil, err
	}
	return s, c.Finish()
}
