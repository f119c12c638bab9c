package catalog

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// ReasonOnlySQL means that only SQL statements may write a table.
const ReasonOnlySQL = "ONLY_SQL"

// Producer is the kind of sender of an append.
type Producer uint8

const (
	// ClientProducer is subject to all rules.
	ClientProducer Producer = iota
	// OwningProducer may also write an internal relation. It is a node's own statement, or the session of a temporary table.
	OwningProducer
	// NodeProducer is a source that fills its relation, or a node that forwards an append which it has checked.
	NodeProducer
)

// CheckAppend returns an error if a stream or table does not accept records from a producer. Every protocol calls it, after it has checked the
// privileges.
func CheckAppend(st *internalv1.ClusterState, def *internalv1.StreamDef, by Producer) error {
	kind := "stream"
	if len(def.Stream.PrimaryKey) > 0 {
		kind = "table"
	}
	filled := func(why string) error {
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "cannot append to %s %q, because %s", kind, def.Stream.Name, why).WithReason("HAS_SOURCE")
	}
	switch {
	case def.Stream.Source != nil:
		return filled("its source generates its records")
	case by == NodeProducer:
		return nil
	case def.Internal && by != OwningProducer:
		return fault.SQL(fault.Conflict, "42501", "%s %q is internal and read-only", kind, def.Stream.Name)
	case def.ChangelogOf != 0:
		return errChangeStream(def, "append to").WithReason("HAS_SOURCE")
	case kind == "stream":
		return nil
	}
	if err := checkOnlySQL(st, def); err != nil || def.Connector == nil {
		return err
	}
	return filled("its " + def.Connector.Type + " connector maintains its rows")
}

// checkOnlySQL returns an error if a table has constraints or generated columns that only SQL statements enforce.
func checkOnlySQL(st *internalv1.ClusterState, def *internalv1.StreamDef) error {
	why := ""
	switch {
	case len(def.Uniques) > 0:
		why = "a UNIQUE constraint"
	case len(def.References) > 0:
		why = "a foreign key"
	case slices.ContainsFunc(st.Streams, func(s *internalv1.StreamDef) bool {
		return slices.ContainsFunc(s.References, func(r *internalv1.ForeignKeyDef) bool { return r.Table == def.Stream.Id })
	}):
		why = "rows that foreign keys reference"
	case slices.ContainsFunc(def.Stream.Columns, func(c *millracev1.Column) bool { return c.Generated != "" }):
		why = "a generated column"
	default:
		return nil
	}
	return fault.SQL(fault.Invalid, "42809", "table %q has %s, which cannot be enforced for records from producers; write its rows with INSERT or COPY, or send the records to a stream and INSERT from it",
		def.Stream.Name, why).WithReason(ReasonOnlySQL)
}
