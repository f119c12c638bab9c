package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// tableWords parses CREATE [[LOCAL | GLOBAL] TEMP | TEMPORARY] TABLE if it comes next.
func tableWords(c *cursor.Cursor) bool {
	start := c.Index
	if c.Accept("create") {
		if clause.CreatesTemporary(c) {
			for c.Peek() != "table" && c.Index < start+4 {
				c.Index++
			}
		}
		if c.Accept("table") {
			return true
		}
	}
	c.Index = start
	return false
}

// temporaryView parses CREATE [OR REPLACE] [LOCAL | GLOBAL] TEMP | TEMPORARY VIEW if it comes next.
func temporaryView(c *cursor.Cursor) (replace, ok bool) {
	if !clause.CreatesTemporary(c) {
		return false, false
	}
	for i := 2; i < 6; i++ {
		if c.Word(i) == "view" {
			c.Index = i + 1
			return c.Word(1) == "or", true
		}
	}
	return false, false
}

// onCommit parses ON COMMIT PRESERVE ROWS | DELETE ROWS | DROP if it comes next.
func onCommit(c *cursor.Cursor) (string, error) {
	pos := c.Pos()
	switch {
	case !c.Accept("on", "commit"):
		return "", nil
	case !clause.CreatesTemporary(c):
		return "", c.Src.Fail(pos, syntax.StateBadTable, "write CREATE TEMPORARY TABLE", "ON COMMIT can only be used on temporary tables")
	case c.Accept("preserve", "rows"):
		return "", nil
	case c.Accept("delete", "rows"):
		return syntax.OnCommitDelete, nil
	case c.Accept("drop"):
		return syntax.OnCommitDrop, nil
	}
	return "", c.Expected("PRESERVE ROWS, DELETE ROWS or DROP")
}
