package pgcatalog

import (
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/geometry"
	"github.com/millrace/millrace/record/textsearch"
)

// typeInfo is a row of pg_type.
type typeInfo struct {
	oid      uint32
	name     string // of pg_type
	display  string // as format_type tells it
	length   int64
	category string
	array    uint32 // its array type; 0: none
}

// types are PostgreSQL's types that something here has, or that drivers ask for.
var types = []typeInfo{
	{pgtype.BoolOID, "bool", "boolean", 1, "B", pgtype.BoolArrayOID},
	{pgtype.ByteaOID, "bytea", "bytea", -1, "U", pgtype.ByteaArrayOID},
	{pgtype.QCharOID, "char", `"char"`, 1, "Z", pgtype.QCharArrayOID},
	{pgtype.NameOID, "name", "name", 64, "S", pgtype.NameArrayOID},
	{pgtype.Int8OID, "int8", "bigint", 8, "N", pgtype.Int8ArrayOID},
	{pgtype.Int2OID, "int2", "smallint", 2, "N", pgtype.Int2ArrayOID},
	{oidInt2vector, "int2vector", "int2vector", -1, "A", 1006},
	{pgtype.Int4OID, "int4", "integer", 4, "N", pgtype.Int4ArrayOID},
	{oidRegproc, "regproc", "regproc", 4, "N", 1008},
	{pgtype.TextOID, "text", "text", -1, "S", pgtype.TextArrayOID},
	{pgtype.OIDOID, "oid", "oid", 4, "N", pgtype.OIDArrayOID},
	{pgtype.XIDOID, "xid", "xid", 4, "U", pgtype.XIDArrayOID},
	{oidOidvector, "oidvector", "oidvector", -1, "A", 1013},
	{pgtype.JSONOID, "json", "json", -1, "U", pgtype.JSONArrayOID},
	{oidPgNodeTree, "pg_node_tree", "pg_node_tree", -1, "Z", 0},
	{pgtype.Float4OID, "float4", "real", 4, "N", pgtype.Float4ArrayOID},
	{pgtype.Float8OID, "float8", "double precision", 8, "N", pgtype.Float8ArrayOID},
	{pgtype.UnknownOID, "unknown", "unknown", -2, "X", 0},
	{pgtype.ACLItemOID, "aclitem", "aclitem", 12, "U", pgtype.ACLItemArrayOID},
	{pgtype.BPCharOID, "bpchar", "character", -1, "S", pgtype.BPCharArrayOID},
	{pgtype.VarcharOID, "varchar", "character varying", -1, "S", pgtype.VarcharArrayOID},
	{pgtype.DateOID, "date", "date", 4, "D", pgtype.DateArrayOID},
	{pgtype.TimeOID, "time", "time without time zone", 8, "D", pgtype.TimeArrayOID},
	{pgtype.TimestampOID, "timestamp", "timestamp without time zone", 8, "D", pgtype.TimestampArrayOID},
	{pgtype.TimestamptzOID, "timestamptz", "timestamp with time zone", 8, "D", pgtype.TimestamptzArrayOID},
	{pgtype.IntervalOID, "interval", "interval", 16, "T", pgtype.IntervalArrayOID},
	{pgtype.NumericOID, "numeric", "numeric", -1, "N", pgtype.NumericArrayOID},
	{oidRegclass, "regclass", "regclass", 4, "N", 2210},
	{oidRegtype, "regtype", "regtype", 4, "N", oidRegtypeArray},
	{pgtype.RecordOID, "record", "record", -1, "P", pgtype.RecordArrayOID},
	{2202, "regprocedure", "regprocedure", 4, "N", 2207},
	{2203, "regoperator", "regoperator", 4, "N", 2208},
	{oidCstring, "cstring", "cstring", -2, "P", 1263},
	{oidAnyArray, "anyarray", "anyarray", -1, "P", 0},
	{2278, "void", "void", 4, "P", 0},
	{2279, "trigger", "trigger", 4, "P", 0},
	{3838, "event_trigger", "event_trigger", 4, "P", 0},
	{pgtype.UUIDOID, "uuid", "uuid", 16, "U", pgtype.UUIDArrayOID},
	{pgtype.JSONBOID, "jsonb", "jsonb", -1, "U", pgtype.JSONBArrayOID},
	{oidRegnamespace, "regnamespace", "regnamespace", 4, "N", 4090},
	{oidRegrole, "regrole", "regrole", 4, "N", 4097},
	{pgtype.CIDROID, "cidr", "cidr", -1, "I", pgtype.CIDRArrayOID},
	{pgtype.InetOID, "inet", "inet", -1, "I", pgtype.InetArrayOID},
	{pgtype.MacaddrOID, "macaddr", "macaddr", 6, "U", pgtype.MacaddrArrayOID},
	{textsearch.VectorOID, "tsvector", "tsvector", -1, "U", textsearch.VectorArrayOID},
	{textsearch.QueryOID, "tsquery", "tsquery", -1, "U", textsearch.QueryArrayOID},
	{3220, "pg_lsn", "pg_lsn", 8, "U", 3221},
	{3361, "pg_ndistinct", "pg_ndistinct", -1, "Z", 0},
	{3402, "pg_dependencies", "pg_dependencies", -1, "Z", 0},
	{5017, "pg_mcv_list", "pg_mcv_list", -1, "Z", 0},
	{10029, "pg_statistic", "pg_statistic", -1, "C", 10028},
	{geometry.OID, "geometry", "geometry", -1, "U", geometry.ArrayOID},
}

// typesByOID are the types by their numbers.
var typesByOID = func() map[uint32]*typeInfo {
	out := map[uint32]*typeInfo{}
	for i := range types {
		out[types[i].oid] = &types[i]
	}
	return out
}()

// typeNames are the types that casts may name.
var typeNames = func() map[string]uint32 {
	out := map[string]uint32{
		"integer": pgtype.Int4OID, "int": pgtype.Int4OID, "bigint": pgtype.Int8OID, "smallint": pgtype.Int2OID, "boolean": pgtype.BoolOID,
		"double precision": pgtype.Float8OID, "real": pgtype.Float4OID, "decimal": pgtype.NumericOID, "character varying": pgtype.VarcharOID,
		"character": pgtype.BPCharOID, "timestamp with time zone": pgtype.TimestamptzOID, "timestamp without time zone": pgtype.TimestampOID,
		"sql_identifier": pgtype.NameOID, "character_data": pgtype.VarcharOID, "cardinal_number": pgtype.Int4OID, "yes_or_no": pgtype.VarcharOID,
	}
	for _, t := range types {
		out[t.name] = t.oid
	}
	return out
}()

// arrayTypes are the types of arrays by their elements'.
var arrayTypes = func() map[uint32]uint32 {
	out := map[uint32]uint32{}
	for _, t := range types {
		out[t.oid] = t.array
	}
	return out
}()

// categoryOf is a type's typcategory.
func categoryOf(oid uint32) string {
	if t := typesByOID[oid]; t != nil {
		return t.category
	}
	return "A"
}

// formatType is a type as SQL spells it.
func formatType(oid, mod int64) string {
	for _, t := range types {
		switch {
		case int64(t.oid) == oid:
			return modified(t, mod)
		case t.array != 0 && int64(t.array) == oid:
			return modified(t, mod) + "[]"
		}
	}
	if oid == 0 {
		return "-"
	}
	return "???"
}

// modified is a type with its modifier, as in character varying(20) and timestamp(3) with time zone; -1: there is none.
func modified(t typeInfo, mod int64) string {
	if mod < 0 {
		return t.display
	}
	sizes := ""
	switch t.oid {
	case pgtype.VarcharOID, pgtype.BPCharOID:
		sizes = strconv.FormatInt(mod-modifierBase, 10)
	case pgtype.NumericOID:
		precision, scale := numericSizes(mod)
		sizes = strconv.FormatInt(precision, 10) + "," + strconv.FormatInt(scale, 10)
	case pgtype.TimestampOID, pgtype.TimestamptzOID, pgtype.TimeOID, pgtype.IntervalOID:
		sizes = strconv.FormatInt(mod&0xffff, 10)
	case geometry.OID:
		if kind := mod >> 2 & 63; kind <= int64(geometry.MultiPolygon) {
			return record.Declared{Kind: record.DeclaredGeometry, Size: int32(kind), Scale: int32(mod >> 8)}.String()
		}
		return t.display
	default:
		return t.display
	}
	name, rest, spaced := strings.Cut(t.display, " ")
	if t.oid == pgtype.VarcharOID || !spaced {
		return t.display + "(" + sizes + ")"
	}
	return name + "(" + sizes + ") " + rest
}

// modifierBase is added to the modifiers of texts and numerics, so that 0 is none.
const modifierBase = 4

// numericSizes are the precision and the scale, of 11 bits with a sign, in a modifier of numeric.
func numericSizes(mod int64) (precision, scale int64) {
	mod -= modifierBase
	return mod >> 16 & 0xffff, (mod&0x7ff ^ 1024) - 1024
}

// declaredOIDs are the types that columns are declared as.
var declaredOIDs = map[record.DeclaredKind]uint32{
	record.DeclaredVarchar: pgtype.VarcharOID, record.DeclaredChar: pgtype.BPCharOID, record.DeclaredNumeric: pgtype.NumericOID,
	record.DeclaredTimestamp: pgtype.TimestampOID, record.DeclaredTimestampTZ: pgtype.TimestamptzOID, record.DeclaredTime: pgtype.TimeOID,
	record.DeclaredInterval: pgtype.IntervalOID, record.DeclaredInteger: pgtype.Int4OID, record.DeclaredSmallint: pgtype.Int2OID, record.DeclaredReal: pgtype.Float4OID,
	record.DeclaredGeometry: geometry.OID,

	record.DeclaredOID: pgtype.OIDOID, record.DeclaredName: pgtype.NameOID, record.DeclaredInternalChar: pgtype.QCharOID, record.DeclaredXID: pgtype.XIDOID,
	record.DeclaredNodeTree: oidPgNodeTree, record.DeclaredACLItem: pgtype.ACLItemOID, record.DeclaredRegclass: oidRegclass, record.DeclaredRegtype: oidRegtype,
	record.DeclaredRegproc: oidRegproc, record.DeclaredRegnamespace: oidRegnamespace, record.DeclaredRegrole: oidRegrole,
	record.DeclaredInt2vector: oidInt2vector, record.DeclaredOIDvector: oidOidvector, record.DeclaredJSON: pgtype.JSONOID,
}

// TypeOf returns a column's type as pg_attribute has it: its number, and its modifier; -1: none.
func TypeOf(f record.Field) (oid uint32, mod int32) {
	d := f.Declared
	if d.Enum != nil {
		if f.Type.IsArray() {
			return uint32(arrayOfUserType(d.Enum.ID)), -1
		}
		return uint32(OID(d.Enum.ID)), -1
	}
	if oid = declaredOIDs[d.Kind]; oid == 0 {
		return oidOf(f.Type), -1
	}
	if f.Type == record.Numeric && d.Kind == record.DeclaredInteger { // the sum of such
		return pgtype.Int8OID, -1
	}
	if f.Type.IsArray() && oid != oidInt2vector && oid != oidOidvector {
		oid = arrayTypes[oid]
	}
	if d.Kind.OfCatalog() {
		return oid, -1
	}
	switch d.Kind {
	case record.DeclaredInteger, record.DeclaredSmallint, record.DeclaredReal:
		return oid, -1
	case record.DeclaredVarchar, record.DeclaredChar:
		if d.Size == 0 {
			return oid, -1
		}
		return oid, d.Size + modifierBase
	case record.DeclaredNumeric:
		return oid, (d.Size<<16 | d.Scale&0x7ff) + modifierBase
	case record.DeclaredGeometry: // as PostGIS encodes it
		return oid, d.Scale<<8 | d.Size<<2
	case record.DeclaredInterval:
		return oid, 0x7fff<<16 | d.Size // of all fields
	}
	return oid, d.Size
}

// oidOf is PostgreSQL's type of ours.
func oidOf(t record.Type) uint32 {
	name, array := strings.CutSuffix(t.String(), "[]")
	if oid, ok := typeNames[name]; ok {
		if array {
			return arrayTypes[oid]
		}
		return oid
	}
	return pgtype.TextOID
}
