package syntax

import "strings"

// SequenceOptions are what CREATE SEQUENCE, ALTER SEQUENCE and an identity column say of the numbers; nil and empty: nothing.
type SequenceOptions struct {
	At        int
	Name      string // of an identity column's; empty: as PostgreSQL names it
	Type      string // smallint, integer or bigint
	Increment *int64
	Min, Max  *int64
	NoMin     bool // NO MINVALUE: the type's
	NoMax     bool
	Start     *int64
	Cycle     *bool
	Restart   bool // with RestartAt, or else the start
	RestartAt *int64
	// OWNED BY: a column, or with Free none.
	OwnedBy ColumnOf
	Free    bool
}

// ColumnOf names a column of a relation.
type ColumnOf struct{ Relation, Column string }

// CreateSequence is CREATE SEQUENCE [IF NOT EXISTS] name option ....
type CreateSequence struct {
	Base
	SequenceOptions
	Name        string
	NameAt      int
	IfNotExists bool
}

// AlterSequence is ALTER SEQUENCE [IF EXISTS] name option ....
type AlterSequence struct {
	Base
	SequenceOptions
	Name     string
	IfExists bool
}

// SequenceCalls are the functions that work on a sequence which they are given by its name.
var SequenceCalls = []string{"nextval", "currval", "setval"}

// OwnedName is the name that PostgreSQL gives to what belongs to a table's column: the longer part is cut where they are too long together.
func OwnedName(table, column, kind string) string {
	for len(table)+len(column)+len(kind)+2 > MaxNameBytes {
		cut := &column
		if len(table) > len(column) {
			cut = &table
		}
		*cut = strings.ToValidUTF8((*cut)[:len(*cut)-1], "")
	}
	return table + "_" + column + "_" + kind
}
