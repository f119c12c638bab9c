package debezium

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

const (
	// maxDimensions is PostgreSQL's limit for arrays.
	maxDimensions = 6
	// maxDecimalBytes and maxScale cover PostgreSQL's largest numeric, and bound the work for one value.
	maxDecimalBytes = 64 << 10
	maxScale        = 16383
)

// value appends a value of the column f in Millrace's JSON format.
func (c *Converter) value(dst, raw []byte, f record.Field, s *schema, dimensions int) ([]byte, error) {
	switch {
	case isNull(raw):
		return append(dst, "null"...), nil
	case raw[0] == '[' && f.Type.IsArray():
		return c.array(dst, raw, f, s, dimensions)
	case dimensions > 0:
		f.Type = f.Type.Elem()
	}
	switch raw[0] {
	case '"':
		return c.stringValue(dst, raw, f, s)
	case '{':
		members, _ := objectOf(raw)
		if f.Type == record.Row {
			return c.row(dst, members, f.Declared.Fields, s)
		}
		if s != nil && s.Name == "io.debezium.data.VariableScaleDecimal" || s == nil && isNumber(f.Type) && members["scale"] != nil {
			c.decimals = decimalBytes
			return appendDecimal(dst, members.text("value"), string(members["scale"]))
		}
	default:
		if n, err := strconv.ParseInt(string(raw), 10, 64); err == nil && !isNumber(f.Type) {
			return c.integer(dst, n, f, s)
		}
	}
	return append(dst, raw...), nil
}

func isNumber(t record.Type) bool {
	return t == record.Numeric || t == record.Double || t == record.BigInt
}

func (c *Converter) array(dst, raw []byte, f record.Field, s *schema, dimensions int) ([]byte, error) {
	if dimensions == maxDimensions {
		return nil, fmt.Errorf("the array has more than %d dimensions", maxDimensions)
	}
	var items []json.RawMessage
	if err := json.Unmarshal(raw, &items); err != nil {
		return nil, err
	}
	dst = append(dst, '[')
	for i, item := range items {
		if i > 0 {
			dst = append(dst, ',')
		}
		var err error
		if dst, err = c.value(dst, item, f, s.items(), dimensions+1); err != nil {
			return nil, err
		}
	}
	return append(dst, ']'), nil
}

func (c *Converter) stringValue(dst, raw []byte, f record.Field, s *schema) ([]byte, error) {
	if f.Type == record.Text && (s == nil || s.Type != "bytes") {
		return append(dst, raw...), nil
	}
	text, _ := stringOf(raw)
	switch {
	case s != nil && s.Name == "org.apache.kafka.connect.data.Decimal":
		return appendDecimal(dst, text, s.Parameters["scale"])
	case s != nil && s.Name == "io.debezium.data.Bits" && f.Type == record.Text:
		return appendBits(dst, text, s.Parameters["length"])
	case f.Type == record.Bytea && s != nil && s.Type != "bytes" && !strings.HasPrefix(text, `\x`):
		return nil, errors.New("the schema declares a string, not bytes; set binary.handling.mode=bytes in the Debezium connector, or declare the column TEXT")
	case f.Type == record.Bytea, s != nil && s.Type == "bytes":
		data, err := decodeBytes(text)
		return record.AppendJSONValue(dst, record.Value{Type: record.Bytea, Bytes: data}), err
	case f.Type == record.JSONB:
		if !json.Valid([]byte(text)) {
			return nil, fmt.Errorf("%.50q is not a JSON document; declare the column TEXT", text)
		}
		if text = strings.TrimSpace(text); text == "null" {
			text = record.JSONNull
		}
		return append(dst, text...), nil
	case f.Type == record.Numeric && s == nil:
		return c.decimal(dst, text, f)
	case f.Type.IsInstant(), f.Type == record.Date:
		return appendString(dst, withEra(text)), nil
	}
	return append(dst, raw...), nil
}

// decodeBytes decodes base64, or the hexadecimal form in which bytes arrive from Avro. A backslash never occurs in base64.
func decodeBytes(text string) (data []byte, err error) {
	if digits, ok := strings.CutPrefix(text, `\x`); ok {
		data, err = hex.DecodeString(digits)
	} else {
		data, err = base64.StdEncoding.Strict().DecodeString(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%.50q is not base64; set binary.handling.mode=bytes in the Debezium connector", text)
	}
	return data, nil
}

// decimalMode is the connector's decimal.handling.mode, as far as its values have revealed it.
type decimalMode uint8

const (
	decimalUnknown decimalMode = iota
	decimalBytes
	decimalString
)

// decimal converts a string without a schema for a NUMERIC column. It is either the number itself or its unscaled value in base64, and a few strings, such as
// "1234", can be both.
func (c *Converter) decimal(dst []byte, text string, f record.Field) ([]byte, error) {
	_, notNumber := record.ParseText(record.Numeric, text)
	_, notBytes := decodeBytes(text)
	scaled := f.Declared.Kind == record.DeclaredNumeric && f.Declared.Size > 0
	switch {
	case notBytes != nil:
		if notNumber == nil {
			c.decimals = decimalString
		}
		return appendString(dst, text), nil
	case notNumber != nil && !scaled:
		return nil, fmt.Errorf("the scale of the decimal %.50q is unknown; declare the column with the upstream precision and scale, such as NUMERIC(10, 2), "+
			"or set value.converter.schemas.enable=true in the Debezium connector", text)
	case notNumber != nil:
		c.decimals = decimalBytes
	case !scaled, c.decimals == decimalString:
		return appendString(dst, text), nil
	case c.decimals == decimalUnknown && f.Declared.Scale <= 0:
		c.warnOnce(f, "%.50q was read as a number, but can also be a decimal in base64; set value.converter.schemas.enable=true in the Debezium connector", text)
		return appendString(dst, text), nil
	case c.decimals == decimalUnknown:
		return nil, fmt.Errorf("%q can be a number or a decimal in base64; set value.converter.schemas.enable=true in the Debezium connector", text)
	}
	return appendDecimal(dst, text, strconv.Itoa(int(f.Declared.Scale)))
}

// appendDecimal appends the JSON number whose unscaled value is encoded in big-endian two's complement.
func appendDecimal(dst []byte, encoded, scaleText string) ([]byte, error) {
	data, err := decodeBytes(encoded)
	scale, badScale := strconv.Atoi(scaleText)
	if err != nil || badScale != nil || len(data) == 0 || len(data) > maxDecimalBytes || scale < -maxScale || scale > maxScale {
		return nil, fmt.Errorf("%.50q with the scale %.20q is not a valid decimal", encoded, scaleText)
	}
	n := new(big.Int).SetBytes(data)
	if data[0] >= 0x80 {
		n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))), n)
		dst = append(dst, '-')
	}
	digits := n.String()
	if scale <= 0 {
		if n.Sign() != 0 {
			digits += strings.Repeat("0", -scale)
		}
		return append(dst, digits...), nil
	}
	digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
	return append(dst, digits[:len(digits)-scale]+"."+digits[len(digits)-scale:]...), nil
}

// appendBits appends a bit string, which Debezium encodes in little-endian order. The length of BIT VARYING is only an upper bound, so its leading zeros are lost.
func appendBits(dst []byte, encoded, lengthText string) ([]byte, error) {
	data, err := decodeBytes(encoded)
	length, badLength := strconv.Atoi(lengthText)
	if err != nil || badLength != nil || length < 0 || length > 8*maxDecimalBytes {
		return nil, fmt.Errorf("the length of the bit string %.50q is unknown; declare the column BYTEA", encoded)
	}
	dst = append(dst, '"')
	for i := length - 1; i >= 0; i-- {
		bit := byte(0)
		if i/8 < len(data) {
			bit = data[i/8] >> (i % 8) & 1
		}
		dst = append(dst, '0'+bit)
	}
	return append(dst, '"'), nil
}
