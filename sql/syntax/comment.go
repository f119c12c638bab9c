package syntax

// Comment is COMMENT ON TABLE|STREAM|[MATERIALIZED] VIEW|COLUMN|SCHEMA name | CONSTRAINT constraint ON table IS 'text' | NULL.
type Comment struct {
	Base
	Kind   ObjectKind // empty: any, as a column has it
	Name   string
	Column string // empty: the relation itself

	Constraint string // of the table; empty: it isn't about one
	Remark     string // empty: none any more
}

// MaxComment bounds a comment, in bytes: every node keeps all of them.
const MaxComment = 8192
