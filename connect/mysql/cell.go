package mysql

import (
	"encoding/hex"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// cell reads the values of one column, for one of the stream's. A value is a text, nil for NULL, and the same one whether a SELECT or the log has told it.
type cell struct {
	origin
	to     record.Type
	decode decoder
}

// expression is what a SELECT says for the column: FLOAT by itself comes with six digits, BIT as bytes.
func (c *cell) expression() string {
	switch c.typ {
	case "float":
		return quote(c.name) + " + 0e0"
	case "bit":
		return quote(c.name) + " + 0"
	}
	return quote(c.name)
}

// logged makes the text that a SELECT gives of a value in the log.
func (c *cell) logged(v any) []byte {
	switch v := v.(type) {
	case int8:
		return c.integer(int64(v), math.MaxUint8)
	case int16:
		return c.integer(int64(v), math.MaxUint16)
	case int32:
		if c.typ == "mediumint" {
			return c.integer(int64(v), 1<<24-1)
		}
		return c.integer(int64(v), math.MaxUint32)
	case int64:
		return c.integer(v, math.MaxUint64)
	case int:
		return strconv.AppendInt(nil, int64(v), 10)
	case uint8:
		return strconv.AppendUint(nil, uint64(v), 10)
	case uint16:
		return strconv.AppendUint(nil, uint64(v), 10)
	case uint32:
		return strconv.AppendUint(nil, uint64(v), 10)
	case uint64:
		return strconv.AppendUint(nil, v, 10)
	case float32:
		return strconv.AppendFloat(nil, float64(v), 'g', -1, 64)
	case float64:
		return strconv.AppendFloat(nil, v, 'g', -1, 64)
	case string:
		return c.characters([]byte(v))
	case []byte:
		return c.characters(v)
	}
	return nil
}

// integer writes a number. Where the log doesn't say that a column is UNSIGNED, its values have come as signed ones; of an enum or set it is which value.
func (c *cell) integer(v int64, mask uint64) []byte {
	switch {
	case c.typ == "enum":
		if v < 1 || int(v) > len(c.values) {
			return []byte{} // what the server keeps where it was given none of the values
		}
		return []byte(c.values[v-1])
	case c.typ == "set":
		var set []string
		for i, name := range c.values {
			if v>>i&1 == 1 {
				set = append(set, name)
			}
		}
		return []byte(strings.Join(set, ","))
	case c.unsigned || c.typ == "bit":
		return strconv.AppendUint(nil, uint64(v)&mask, 10)
	}
	return strconv.AppendInt(nil, v, 10)
}

func (c *cell) characters(text []byte) []byte {
	size := map[string]int{"binary": c.size, "uuid": 16, "inet6": 16, "inet4": 4}[c.typ]
	if missing := size - len(text); missing > 0 { // the log leaves zeros at the end out
		text = append(text[:len(text):len(text)], make([]byte, missing)...)
	}
	switch c.typ {
	case "uuid":
		return uuidOf(text)
	case "inet4", "inet6":
		a, _ := netip.AddrFromSlice(text)
		return []byte(a.String())
	}
	if c.decode != nil {
		return c.decode(text)
	}
	return text
}

// text makes what a column of ours reads of the text that a SELECT gives, which isn't kept.
func (c *cell) text(v []byte) []byte {
	if v == nil {
		return nil
	}
	switch c.typ {
	case "date", "datetime", "timestamp":
		if len(v) < 10 || string(v[5:7]) == "00" || string(v[8:10]) == "00" { // 0000-00-00: no such day
			return nil
		}
		if v = append([]byte{}, v...); c.typ == "timestamp" { // sessions are in UTC
			v = append(v, "+00"...)
		}
		return v
	case "binary", "varbinary", "blob", "geometry", "vector":
		if c.to == record.UUID {
			return hex.AppendEncode(nil, v)
		}
		return hex.AppendEncode([]byte(`\x`), v)
	}
	switch {
	case c.typ == "float": // as short as it is the same number with 32 bits
		if f, err := strconv.ParseFloat(string(v), 64); err == nil {
			return strconv.AppendFloat(nil, f, 'g', -1, 32)
		}
	case c.to == record.Boolean:
		return []byte(strconv.FormatBool(string(v) != "0"))
	}
	return append([]byte{}, v...)
}

// uuidOf writes a UUID of MariaDB's. So that those with a time are in its order, it has their parts the other way round, which the variant's bit tells.
func uuidOf(b []byte) []byte {
	if b[6]&0x80 != 0 {
		b = slices.Concat(b[12:16], b[10:12], b[8:10], b[6:8], b[:6])
	}
	return fmt.Appendf(nil, "%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// appendRow appends a row as a JSON object; nil is NULL.
func appendRow(dst []byte, names [][]byte, columns record.Schema, row [][]byte) []byte {
	dst = append(dst, '{')
	for i, text := range row {
		if text == nil { // what isn't there is NULL
			continue
		}
		if dst[len(dst)-1] != '{' {
			dst = append(dst, ',')
		}
		dst = append(append(dst, names[i]...), ':')
		switch columns[i].Type {
		case record.BigInt, record.Double, record.Numeric:
			dst = append(dst, number(text)...)
		case record.Boolean, record.JSONB:
			dst = append(dst, text...)
		default:
			dst = record.AppendJSONValue(dst, record.Value{Type: record.Text, Bytes: text})
		}
	}
	return append(dst, '}')
}

// number is a number's text without the zeros that ZEROFILL and YEAR have before it, and JSON hasn't.
func number(text []byte) []byte {
	for len(text) > 1 && text[0] == '0' && text[1] >= '0' && text[1] <= '9' {
		text = text[1:]
	}
	return text
}

// jsonNames are the columns' names as JSON has them.
func jsonNames(columns record.Schema) [][]byte {
	out := make([][]byte, len(columns))
	for i, f := range columns {
		out[i] = connect.AppendJSONText(nil, f.Name)
	}
	return out
}
