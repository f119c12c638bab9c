package mysql

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

// invalidValue is the reason why a value cannot be represented exactly. Its row becomes a dead letter.
type invalidValue string

func (v invalidValue) Error() string { return string(v) }

// cell converts the values of one upstream column to the input syntax of one Millrace column. A value from a SELECT and the same value from the binary log
// yield the same text. Nil is NULL.
type cell struct {
	*origin
	ordinal int // among the upstream columns
	to      record.Field
	key     bool
	charset *charset // nil unless the column has text
	labels  *labels  // nil unless the column is an ENUM or SET
}

// expression selects a column without loss. FLOAT alone would be printed with six digits, and BIT as bytes.
func (o *origin) expression() string {
	switch o.Type {
	case "float", "double":
		return quote(o.Name) + " * 1e0"
	case "bit":
		return "CAST(" + quote(o.Name) + " AS UNSIGNED)"
	}
	return quote(o.Name)
}

// selected converts a value of the column's expression.
func (c *cell) selected(ctx context.Context, v []byte) ([]byte, error) {
	if v == nil {
		return nil, nil
	}
	if c.charset != nil {
		var err error
		if v, err = c.charset.decode(ctx, v, c.key); err != nil {
			return v, err
		}
	}
	return c.text(v), nil
}

// logged converts a value of a row event.
func (c *cell) logged(ctx context.Context, value any) ([]byte, error) {
	switch v := value.(type) {
	case nil:
		return nil, nil
	case int8:
		return c.integer(ctx, int64(v))
	case int16:
		return c.integer(ctx, int64(v))
	case int32:
		return c.integer(ctx, int64(v))
	case int64:
		return c.integer(ctx, v)
	case int:
		return c.integer(ctx, int64(v))
	case float32:
		return c.text(doubleText(float64(v))), nil
	case float64:
		return c.text(doubleText(v)), nil
	case string:
		return c.bytes(ctx, []byte(v))
	case []byte:
		return c.bytes(ctx, v)
	}
	return nil, invalidValue(fmt.Sprintf("the binary log has a value of the unknown type %T", value))
}

// integer converts a number that was decoded as signed.
func (c *cell) integer(ctx context.Context, v int64) ([]byte, error) {
	switch bits := integerBits(c.Type); {
	case c.labels != nil:
		return c.labels.text(ctx, uint64(v))
	case c.Type == "bit":
		return c.text(strconv.AppendUint(nil, uint64(v), 10)), nil
	case c.Unsigned && bits > 0:
		return c.text(strconv.AppendUint(nil, uint64(v)<<(64-bits)>>(64-bits), 10)), nil
	}
	return c.text(strconv.AppendInt(nil, v, 10)), nil
}

func (c *cell) bytes(ctx context.Context, v []byte) ([]byte, error) {
	// The log omits the trailing zeros of fixed-length values.
	padded := func(size int) []byte { return append(slices.Clip(v), make([]byte, max(0, size-len(v)))...) }
	switch c.Type {
	case "binary":
		v = padded(c.Size)
	case "uuid":
		v = uuidText(padded(16))
	case "inet4":
		v = netip.AddrFrom4([4]byte(padded(4))).AppendTo(nil)
	case "inet6":
		v = inet6Text([16]byte(padded(16)))
	case "time":
		if c.Size > 0 && !bytes.Contains(v, []byte(".")) {
			v = append(v, ".000000"[:1+min(c.Size, 6)]...)
		}
	case "json":
		if c.Charset == "" { // MariaDB stores text instead
			var err error
			if v, err = jsonText(v); err != nil {
				return nil, err
			}
		}
	}
	return c.selected(ctx, v)
}

// text converts the server's text for a value, in UTF-8.
func (c *cell) text(v []byte) []byte {
	switch c.Type {
	case "date", "datetime", "timestamp":
		if len(bytes.Trim(v, "0-:. ")) == 0 { // the zero date
			return nil
		}
		if c.Type == "timestamp" {
			return append(slices.Clip(v), "+00"...)
		}
	case "binary", "varbinary", "blob", "geometry", "vector":
		if c.to.Type == record.UUID {
			return hex.AppendEncode([]byte{}, v)
		}
		return hex.AppendEncode([]byte(`\x`), v)
	case "float", "double":
		f, err := strconv.ParseFloat(string(v), 64)
		if err == nil && c.Type == "float" {
			return strconv.AppendFloat(nil, f, 'g', -1, 32)
		} else if err == nil {
			return doubleText(f)
		}
	case "tinyint", "smallint", "mediumint", "int", "bigint", "year", "bit", "decimal":
		if v = trimZeros(v); c.to.Type == record.Boolean {
			return strconv.AppendBool(nil, string(v) != "0")
		}
	}
	return v
}

// trimZeros removes leading zeros, which ZEROFILL adds and JSON forbids.
func trimZeros(number []byte) []byte {
	for len(number) > 1 && number[0] == '0' && number[1] != '.' {
		number = number[1:]
	}
	return number
}

// uuidText formats a UUID of MariaDB.
func uuidText(b []byte) []byte {
	return fmt.Appendf(nil, "%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// inet6Text formats an address as MariaDB does. Unlike RFC 5952, it abbreviates a single zero group and prints IPv4-compatible addresses with periods.
func inet6Text(address [16]byte) []byte {
	groups := make([]string, 8)
	start, length, run := 0, 0, 0
	for i := range groups {
		groups[i] = strconv.FormatUint(uint64(binary.BigEndian.Uint16(address[2*i:])), 16)
		if run++; groups[i] != "0" {
			run = 0
		} else if run > length {
			start, length = i+1-run, run
		}
	}
	if start == 0 && (length == 6 || length == 5 && groups[5] == "ffff") {
		groups = append(groups[:6], netip.AddrFrom4([4]byte(address[12:])).String())
	}
	if length == 0 {
		return []byte(strings.Join(groups, ":"))
	}
	return []byte(strings.Join(groups[:start], ":") + "::" + strings.Join(groups[start+length:], ":"))
}
