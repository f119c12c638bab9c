package pgparser

// Error is an error of PostgreSQL's scanner or parser. Scan and Parse return no other type of error.
type Error struct {
	Message string
	Char    int // position in characters, from 0; -1: unknown
}

func (e *Error) Error() string { return e.Message }
