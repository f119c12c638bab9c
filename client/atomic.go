package client

import "strings"

// atomicBody tells semicolons that end a statement from those within CREATE FUNCTION ... BEGIN ATOMIC ...; END.
type atomicBody struct {
	creates bool   // the statement begins with CREATE
	last    string // word, in lower case
	open    int    // BEGIN ATOMIC and CASE without their END
}

// token takes the next token of a statement, of which first says that it is the first one.
func (a *atomicBody) token(text string, first bool) {
	word := strings.ToLower(text)
	switch {
	case first:
		*a = atomicBody{creates: word == "create"}
	case !a.creates:
	case word == "atomic" && a.last == "begin", a.open > 0 && word == "case":
		a.open++
	case word == "end" && a.open > 0:
		a.open--
	}
	a.last = word
}
