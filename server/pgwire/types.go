package pgwire

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/geometry"
	"github.com/millrace/millrace/record/textsearch"
)

// Formats of values on the wire.
const (
	textFormat   = 0
	binaryFormat = 1
)

// jsonbVersion precedes the text of a JSONB value in the binary format. A JSON value has no such byte.
const jsonbVersion = 1

// epoch2000 is PostgreSQL's epoch in microseconds of Unix's.
const epoch2000 = 946_684_800_000_000

// oidOf is PostgreSQL's type of ours.
func oidOf(t record.Type) uint32 {
	switch t {
	case record.Boolean:
		return pgtype.BoolOID
	case record.BigInt:
		return pgtype.Int8OID
	case record.Double:
		return pgtype.Float8OID
	case record.Numeric:
		return pgtype.NumericOID
	case record.Bytea:
		return pgtype.ByteaOID
	case record.TimestampTZ:
		return pgtype.TimestamptzOID
	case record.IntervalT:
		return pgtype.IntervalOID
	case record.JSONB:
		return pgtype.JSONBOID
	case record.Date:
		return pgtype.DateOID
	case record.Time:
		return pgtype.TimeOID
	case record.Timestamp:
		return pgtype.TimestampOID
	case record.UUID:
		return pgtype.UUIDOID
	case record.Inet:
		return pgtype.InetOID
	case record.CIDR:
		return pgtype.CIDROID
	case record.MACAddr:
		return pgtype.MacaddrOID
	case record.Geometry:
		return geometry.OID
	case record.TSVector:
		return textsearch.VectorOID
	case record.TSQuery:
		return textsearch.QueryOID
	case record.Row:
		return pgtype.RecordOID
	}
	if t.IsArray() {
		return arrayOIDs[oidOf(t.Elem())]
	}
	return pgtype.TextOID
}

// arrayOIDs are the types of arrays by those of their elements.
var arrayOIDs = map[uint32]uint32{
	pgtype.BoolOID: pgtype.BoolArrayOID, pgtype.Int8OID: pgtype.Int8ArrayOID, pgtype.Float8OID: pgtype.Float8ArrayOID,
	pgtype.NumericOID: pgtype.NumericArrayOID, pgtype.TextOID: pgtype.TextArrayOID, pgtype.ByteaOID: pgtype.ByteaArrayOID,
	pgtype.TimestamptzOID: pgtype.TimestamptzArrayOID, pgtype.IntervalOID: pgtype.IntervalArrayOID, pgtype.JSONBOID: pgtype.JSONBArrayOID,
	pgtype.DateOID: pgtype.DateArrayOID, pgtype.TimeOID: pgtype.TimeArrayOID, pgtype.TimestampOID: pgtype.TimestampArrayOID,
	pgtype.UUIDOID: pgtype.UUIDArrayOID, pgtype.InetOID: pgtype.InetArrayOID, pgtype.CIDROID: pgtype.CIDRArrayOID, pgtype.MacaddrOID: pgtype.MacaddrArrayOID, pgtype.RecordOID: pgtype.RecordArrayOID,
	geometry.OID: geometry.ArrayOID, textsearch.VectorOID: textsearch.VectorArrayOID, textsearch.QueryOID: textsearch.QueryArrayOID,
}

// sizeOf is a type's size as RowDescription has it: -1 varies.
func sizeOf(oid uint32) int16 {
	switch oid {
	case pgtype.BoolOID, pgtype.QCharOID:
		return 1
	case pgtype.Int2OID:
		return 2
	case pgtype.Int4OID, pgtype.OIDOID, pgtype.Float4OID, pgtype.DateOID:
		return 4
	case pgtype.Int8OID, pgtype.Float8OID, pgtype.TimestamptzOID, pgtype.TimestampOID, pgtype.TimeOID:
		return 8
	case pgtype.IntervalOID, pgtype.UUIDOID:
		return 16
	case pgtype.MacaddrOID:
		return 6
	case pgtype.NameOID:
		return 64
	}
	return -1
}

// typeOf is our type of a parameter that a client declared; Unknown leaves it open.
func typeOf(oid uint32) record.Type {
	switch oid {
	case pgtype.BoolOID:
		return record.Boolean
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.OIDOID:
		return record.BigInt
	case pgtype.Float4OID, pgtype.Float8OID:
		return record.Double
	case pgtype.NumericOID:
		return record.Numeric
	case pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.NameOID, pgtype.QCharOID:
		return record.Text
	case pgtype.ByteaOID:
		return record.Bytea
	case pgtype.TimestamptzOID:
		return record.TimestampTZ
	case pgtype.TimestampOID:
		return record.Timestamp
	case pgtype.DateOID:
		return record.Date
	case pgtype.TimeOID:
		return record.Time
	case pgtype.UUIDOID:
		return record.UUID
	case pgtype.InetOID:
		return record.Inet
	case pgtype.CIDROID:
		return record.CIDR
	case pgtype.MacaddrOID:
		return record.MACAddr
	case geometry.OID:
		return record.Geometry
	case textsearch.VectorOID:
		return record.TSVector
	case textsearch.QueryOID:
		return record.TSQuery
	case pgtype.IntervalOID:
		return record.IntervalT
	case pgtype.JSONBOID, pgtype.JSONOID:
		return record.JSONB
	}
	if elem := elementOIDs[oid]; elem != 0 {
		return record.ArrayOf(typeOf(elem))
	}
	return record.Unknown
}

// appendBinary appends value i of c, which isn't NULL, in the binary format of PostgreSQL's type oid. Columns that were declared as
// INTEGER, SMALLINT and REAL hold nothing else.
func appendBinary(dst []byte, c *record.Column, i int, oid uint32) ([]byte, error) {
	switch oid {
	case pgtype.Int4OID:
		return binary.BigEndian.AppendUint32(dst, uint32(c.Ints[i])), inRange(c, i, oid)
	case pgtype.Int2OID:
		return binary.BigEndian.AppendUint16(dst, uint16(c.Ints[i])), inRange(c, i, oid)
	case pgtype.OIDOID, pgtype.XIDOID:
		return binary.BigEndian.AppendUint32(dst, uint32(c.Ints[i])), nil
	case int2vectorOID, oidvectorOID:
		return appendVector(dst, string(c.At(i)), oid)
	case pgtype.Float4OID:
		return binary.BigEndian.AppendUint32(dst, math.Float32bits(float32(c.Floats[i]))), inRange(c, i, oid)
	}
	if oid == pgtype.Int8OID && c.Type == record.Numeric {
		n, err := wholeNumber(c, i)
		return binary.BigEndian.AppendUint64(dst, uint64(n)), err
	}
	switch c.Type {
	case record.Boolean:
		if c.Bools[i] {
			return append(dst, 1), nil
		}
		return append(dst, 0), nil
	case record.BigInt:
		return binary.BigEndian.AppendUint64(dst, uint64(c.Ints[i])), nil
	case record.Double:
		return binary.BigEndian.AppendUint64(dst, math.Float64bits(c.Floats[i])), nil
	case record.Date:
		const days2000 = epoch2000 / int64(24*time.Hour/time.Microsecond)
		switch c.Ints[i] {
		case record.Infinity:
			return binary.BigEndian.AppendUint32(dst, math.MaxInt32), nil
		case record.MinusInfinity:
			return binary.BigEndian.AppendUint32(dst, 1<<31), nil
		}
		return binary.BigEndian.AppendUint32(dst, uint32(c.Ints[i]-days2000)), nil
	case record.Time:
		return binary.BigEndian.AppendUint64(dst, uint64(c.Ints[i])), nil
	case record.TimestampTZ, record.Timestamp:
		return binary.BigEndian.AppendUint64(dst, uint64(timestampOut(c.Ints[i]))), nil
	case record.IntervalT:
		v := c.Intervals[i]
		dst = binary.BigEndian.AppendUint64(dst, uint64(v.Micros))
		dst = binary.BigEndian.AppendUint32(dst, uint32(v.Days))
		return binary.BigEndian.AppendUint32(dst, uint32(v.Months)), nil
	case record.Numeric:
		return appendNumeric(dst, string(c.At(i)))
	case record.JSONB:
		if oid != pgtype.JSONOID {
			dst = append(dst, jsonbVersion)
		}
		return append(dst, c.At(i)...), nil
	case record.Text, record.Bytea, record.UUID, record.MACAddr, record.Geometry:
		return append(dst, c.At(i)...), nil
	case record.TSVector, record.TSQuery:
		return appendTextSearch(dst, c.Type, c.At(i))
	case record.Inet, record.CIDR:
		return appendNetwork(dst, c.At(i), c.Type == record.CIDR), nil
	case record.Row:
		return appendRecord(dst, c.At(i))
	}
	if c.Type.IsArray() {
		return appendArray(dst, c.Type.Elem(), c.At(i), cmp.Or(elementOIDs[oid], pgcatalog.UserElement(oid)))
	}
	return record.AppendText(dst, c, i), nil
}

// Types of PostgreSQL's catalog that pgtype has no names for.
const (
	int2vectorOID = 22
	oidvectorOID  = 30
)

// appendVector appends an int2vector or oidvector, whose text has its numbers: an array that counts from 0.
func appendVector(dst []byte, text string, oid uint32) ([]byte, error) {
	size, elem := 2, uint32(pgtype.Int2OID)
	if oid == oidvectorOID {
		size, elem = 4, pgtype.OIDOID
	}
	numbers := strings.Fields(text)
	for _, n := range []uint32{1, 0, elem, uint32(len(numbers)), 0} { // dimensions, NULLs, type, length, first subscript
		dst = binary.BigEndian.AppendUint32(dst, n)
	}
	for _, t := range numbers {
		n, err := strconv.ParseUint(t, 10, 32)
		if err != nil {
			return dst, err
		}
		if dst = binary.BigEndian.AppendUint32(dst, uint32(size)); size == 2 {
			dst = binary.BigEndian.AppendUint16(dst, uint16(n))
		} else {
			dst = binary.BigEndian.AppendUint32(dst, uint32(n))
		}
	}
	return dst, nil
}

// appendRecord appends a row: the number of its fields, then of each its type and the value after its length, -1 for NULL.
func appendRecord(dst, src []byte) ([]byte, error) {
	fields, err := record.RowFields(nil, src)
	if err != nil {
		return dst, err
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(fields)))
	for _, f := range fields {
		oid := oidOf(f.Type)
		dst = binary.BigEndian.AppendUint32(dst, oid)
		at := len(dst)
		dst = binary.BigEndian.AppendUint32(dst, math.MaxUint32)
		if f.Null {
			continue
		}
		c := record.NewColumn(f.Type, 1)
		c.AppendValue(f)
		if dst, err = appendBinary(dst, &c, 0, oid); err != nil {
			return dst, err
		}
		binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	}
	return dst, nil
}

// appendArray appends an array: the number of its dimensions, whether it has NULLs, the elements' type; each dimension's
// length and lower bound; then each element after its length, -1 for NULL.
func appendArray(dst []byte, elem record.Type, src []byte, oid uint32) ([]byte, error) {
	c := record.NewColumn(elem, 0)
	if err := record.DecodeArray(src, &c); err != nil {
		return dst, err
	}
	dims, err := record.ArrayDims(src)
	if err != nil {
		return dst, err
	}
	nulls := uint32(0)
	if c.Validity != nil {
		nulls = 1
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(dims)))
	dst = binary.BigEndian.AppendUint32(dst, nulls)
	dst = binary.BigEndian.AppendUint32(dst, oid)
	for _, n := range dims {
		dst = binary.BigEndian.AppendUint32(dst, uint32(n))
		dst = binary.BigEndian.AppendUint32(dst, 1)
	}
	for i := range c.N {
		at := len(dst)
		dst = binary.BigEndian.AppendUint32(dst, math.MaxUint32)
		if c.Null(i) {
			continue
		}
		if dst, err = appendBinary(dst, &c, i, oid); err != nil {
			return dst, err
		}
		binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	}
	return dst, nil
}

// timestampOut keeps the infinities, which are the ends of the range in both epochs.
func timestampOut(us int64) int64 {
	if us == math.MaxInt64 || us == math.MinInt64 {
		return us
	}
	return us - epoch2000
}

func appendNumeric(dst []byte, text string) ([]byte, error) {
	var n pgtype.Numeric
	if err := n.Scan(text); err != nil {
		return dst, fault.Wrap(fault.Internal, err, "numeric %q", text)
	}
	plan := pgtype.NumericCodec{}.PlanEncode(nil, pgtype.NumericOID, pgtype.BinaryFormatCode, n)
	out, err := plan.Encode(n, dst)
	if err != nil {
		return dst, fault.Wrap(fault.Internal, err, "numeric %q", text)
	}
	if _, frac, ok := strings.Cut(text, "."); ok { // 0.00 has a scale too, which the library forgets
		binary.BigEndian.PutUint16(out[len(dst)+6:], uint16(len(frac)))
	}
	return out, nil
}

// decodeParameter returns a parameter's value.
func decodeParameter(oid uint32, format int16, b []byte, l *record.Locale) (record.Value, error) {
	switch {
	case b == nil:
		return nullParameter(oid), nil
	case format == textFormat:
		return textParameter(oid, string(b), l)
	case format != binaryFormat:
		return record.Value{}, protocolError("unknown format %d of a parameter", format)
	}
	return decodeBinary(oid, b)
}

// nullParameter is a parameter that is NULL. It has the type that the statement was checked with, of which the result's columns may be.
func nullParameter(oid uint32) record.Value {
	v := record.Value{Type: typeOf(oid), Null: true}
	if v.Type == record.Text || v.Type.Elem() == record.Row {
		v.Type = record.Unknown
	}
	return v
}

// textParameter reads a parameter's text. One that is declared as a text takes the type of its place: clients send anything as such.
func textParameter(oid uint32, text string, l *record.Locale) (record.Value, error) {
	if t := typeOf(oid); t != record.Unknown && t != record.Text && t.Elem() != record.Row {
		v, err := l.Parse(record.Field{Type: t}, text)
		if err == nil && (oid == pgtype.Float4OID || oid == pgtype.Float4ArrayOID) {
			_, err = record.Declared{Kind: record.DeclaredReal}.Fit(nil, &v)
		}
		return v, err
	}
	v, err := record.ParseText(record.Text, text) // which checks the encoding
	v.Type = record.Unknown
	return v, err
}

// decodeBinaryAs decodes a value for a column or a parameter of a known type. The binary form of an enum is its label.
func decodeBinaryAs(f record.Field, b []byte) (record.Value, error) {
	switch oid, _ := pgcatalog.TypeOf(f); {
	case f.Declared.Enum == nil:
		return decodeBinary(oid, b)
	case f.Type.IsArray():
		return decodeBinaryArray(pgcatalog.UserElement(oid), pgtype.TextOID, b)
	}
	return decodeBinary(pgtype.UnknownOID, b)
}

func decodeBinary(oid uint32, b []byte) (record.Value, error) {
	want := func(n int) error {
		if len(b) != n {
			return fault.SQL(fault.Invalid, "22P03", "incorrect binary data format: %d bytes for a type of %d", len(b), n)
		}
		return nil
	}
	v := record.Value{Type: typeOf(oid)}
	switch oid {
	case pgtype.BoolOID:
		if err := want(1); err != nil {
			return v, err
		}
		v.Int = int64(b[0] & 1)
	case pgtype.Int2OID:
		if err := want(2); err != nil {
			return v, err
		}
		v.Int = int64(int16(binary.BigEndian.Uint16(b)))
	case pgtype.Int4OID:
		if err := want(4); err != nil {
			return v, err
		}
		v.Int = int64(int32(binary.BigEndian.Uint32(b)))
	case pgtype.OIDOID:
		if err := want(4); err != nil {
			return v, err
		}
		v.Int = int64(binary.BigEndian.Uint32(b))
	case pgtype.Int8OID:
		if err := want(8); err != nil {
			return v, err
		}
		v.Int = int64(binary.BigEndian.Uint64(b))
	case pgtype.Float4OID:
		if err := want(4); err != nil {
			return v, err
		}
		v.Float = record.RealValue(math.Float32frombits(binary.BigEndian.Uint32(b)))
	case pgtype.Float8OID:
		if err := want(8); err != nil {
			return v, err
		}
		v.Float = math.Float64frombits(binary.BigEndian.Uint64(b))
	case pgtype.TimestamptzOID, pgtype.TimestampOID:
		if err := want(8); err != nil {
			return v, err
		}
		t, err := timestampIn(int64(binary.BigEndian.Uint64(b)))
		t.Type = v.Type
		return t, err
	case pgtype.TimeOID:
		if err := want(8); err != nil {
			return v, err
		}
		if v.Int = int64(binary.BigEndian.Uint64(b)); v.Int < 0 || v.Int > int64(24*time.Hour/time.Microsecond) {
			return v, fault.SQL(fault.Invalid, "22008", "time out of range")
		}
	case pgtype.DateOID:
		if err := want(4); err != nil {
			return v, err
		}
		const day = int64(24 * time.Hour / time.Microsecond)
		switch int32(binary.BigEndian.Uint32(b)) {
		case math.MaxInt32:
			v.Int = record.Infinity
			return v, nil
		case math.MinInt32:
			v.Int = record.MinusInfinity
			return v, nil
		}
		if v.Int = int64(int32(binary.BigEndian.Uint32(b))) + epoch2000/day; v.Int < record.MinDate || v.Int > record.MaxDate {
			return v, fault.SQL(fault.Invalid, "22008", "date out of range")
		}
	case pgtype.IntervalOID:
		if err := want(16); err != nil {
			return v, err
		}
		v.Interval = record.Interval{
			Micros: int64(binary.BigEndian.Uint64(b)), Days: int32(binary.BigEndian.Uint32(b[8:])), Months: int32(binary.BigEndian.Uint32(b[12:])),
		}
	default:
		return decodeBinaryBytes(oid, b)
	}
	return v, nil
}

// decodeBinaryBytes decodes the types whose length varies.
func decodeBinaryBytes(oid uint32, b []byte) (record.Value, error) {
	switch oid {
	case pgtype.NumericOID:
		var n pgtype.Numeric
		plan := pgtype.NumericCodec{}.PlanScan(nil, oid, pgtype.BinaryFormatCode, &n)
		if err := plan.Scan(b, &n); err != nil {
			return record.Value{}, fault.SQL(fault.Invalid, "22P03", "incorrect binary data format of numeric: %v", err)
		}
		text, err := numericText(n)
		if err != nil {
			return record.Value{}, err
		}
		return record.ParseText(record.Numeric, text)
	case pgtype.ByteaOID:
		return record.Value{Type: record.Bytea, Bytes: append([]byte{}, b...)}, nil
	case pgtype.JSONBOID, pgtype.JSONOID: // they are one type here, so a client may know a column as either
		if len(b) > 0 && b[0] != jsonbVersion && b[0] < '\t' {
			return record.Value{}, fault.SQL(fault.Invalid, "22P03", "unsupported jsonb version")
		}
		return record.ParseText(record.JSONB, string(bytes.TrimPrefix(b, []byte{jsonbVersion})))
	case pgtype.UUIDOID:
		if len(b) != 16 {
			return record.Value{}, fault.SQL(fault.Invalid, "22P03", "incorrect binary data format of uuid")
		}
		return record.Value{Type: record.UUID, Bytes: append([]byte{}, b...)}, nil
	case pgtype.MacaddrOID:
		if len(b) != 6 {
			return record.Value{}, fault.SQL(fault.Invalid, "22P03", "incorrect binary data format of macaddr")
		}
		return record.Value{Type: record.MACAddr, Bytes: append([]byte{}, b...)}, nil
	case geometry.OID:
		g, err := geometry.AppendFromWKB(nil, b)
		return record.Value{Type: record.Geometry, Bytes: g}, err
	case textsearch.VectorOID, textsearch.QueryOID:
		return textSearchIn(typeOf(oid), b)
	case pgtype.InetOID, pgtype.CIDROID:
		return networkIn(b, oid == pgtype.CIDROID)
	case pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.NameOID:
		return record.ParseText(record.Text, string(b))
	case 0, pgtype.UnknownOID:
		v, err := record.ParseText(record.Text, string(b))
		v.Type = record.Unknown
		return v, err
	}
	if elementOIDs[oid] != 0 {
		return decodeBinaryArray(elementOIDs[oid], elementOIDs[oid], b)
	}
	return record.Value{}, fault.SQL(fault.Unsupported, "0A000", "parameters of type %d in the binary format are not supported; send text", oid)
}

// maxNumericExponent keeps a parameter of a few bytes from becoming megabytes of digits.
const maxNumericExponent = 20_000

func numericText(n pgtype.Numeric) (string, error) {
	if n.Exp > maxNumericExponent || n.Exp < -maxNumericExponent {
		return "", fault.SQL(fault.Invalid, "22003", "value overflows numeric format")
	}
	text, err := n.Value()
	if err != nil {
		return "", fault.SQL(fault.Invalid, "22P03", "incorrect binary data format of numeric: %v", err)
	}
	s, _ := text.(string)
	return s, nil
}

func timestampIn(us int64) (record.Value, error) {
	v := record.Value{Type: record.TimestampTZ, Int: us}
	if us != math.MaxInt64 && us != math.MinInt64 {
		if us > record.MaxTimestamp-epoch2000 {
			return v, fault.SQL(fault.Invalid, "22008", "timestamp out of range")
		}
		v.Int = us + epoch2000
	}
	return v, nil
}
