package mysql

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/record"
)

// Even in strict mode, the servers round, pad and trim values without an error. The sink therefore decides itself whether a column stores a value exactly.

// targetValue is a value in the form in which it is written.
type targetValue struct {
	null bool
	text string
}

// binding connects a column of the sink with a column of the target.
type binding struct {
	*column
	from record.Field
	key  bool
}

func (c *column) isNumber() bool {
	return integerBits(c.Type) > 0 || slices.Contains([]string{"decimal", "float", "double", "bit", "year"}, c.Type)
}

func (c *column) isInstant() bool {
	return c.Type == "datetime" || c.Type == "timestamp" || c.Type == "date"
}

func (c *column) isBinary() bool {
	return c.Type == "binary" || c.Type == "varbinary" || c.Type == "blob"
}

func (c *column) isText() bool { return c.Type == "char" || c.Type == "varchar" || c.Type == "text" }

// convert returns the value to write. The error is an invalidValue if the column would store something else.
func (b *binding) convert(v record.Value) (targetValue, error) {
	var text string
	switch {
	case v.Null:
		if b.Serial {
			return targetValue{null: true}, invalidValue(fmt.Sprintf("column %s is AUTO_INCREMENT and would replace NULL", quote(b.Name)))
		}
		return targetValue{null: true}, nil
	case v.Type.IsArray() || v.Type == record.Row:
		text = string(b.from.AppendJSON(nil, v))
	case v.Type == record.Boolean, v.Type == record.BigInt:
		text = strconv.FormatInt(v.Int, 10)
	case v.Type == record.Bytea, v.Type == record.UUID && b.isBinary():
		text = string(v.Bytes)
	default:
		if v.Type == record.TimestampTZ {
			v.Type = record.Timestamp // the session is in UTC, and MariaDB accepts no offset
		}
		text = string(record.AppendTextValue(nil, v))
	}
	if !b.storesExactly(text) {
		return targetValue{text: text}, invalidValue(fmt.Sprintf("column %s of type %s cannot store %.100q exactly; widen the column, or round or cast the value in a view",
			quote(b.Name), b.typeText(), text))
	}
	return targetValue{text: text}, nil
}

var (
	plainNumber  = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d{1,3})?$`)
	plainInstant = regexp.MustCompile(`^\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d(\.\d+)?)?)?$`)
	plainTime    = regexp.MustCompile(`^-?\d+:\d\d(:\d\d(\.\d+)?)?$`)
)

func (b *binding) storesExactly(text string) bool {
	switch {
	case b.isNumber():
		return b.storesNumber(text)
	case b.isInstant(), b.Type == "time":
		_, fraction, _ := strings.Cut(text, ".")
		if b.Type == "time" && !plainTime.MatchString(text) || b.Type != "time" && !plainInstant.MatchString(text) {
			return false
		}
		return len(strings.TrimRight(fraction, "0")) <= b.Size && (b.Type != "date" || strings.Trim(text[10:], " T0:.") == "")
	}
	switch b.Type {
	case "char":
		return !strings.HasSuffix(text, " ")
	case "varchar": // the server rejects any other excess than spaces
		return len(text) <= b.Size || utf8.RuneCountInString(text) <= b.Size
	case "text":
		return len(text) <= b.Size || !strings.HasSuffix(text, " ")
	case "binary":
		return len(text) == b.Size
	case "enum":
		return slices.Contains(b.Labels, text) || b.hasUncertainLabels()
	case "set":
		members := strings.Split(text, ",")
		ordered := slices.DeleteFunc(slices.Clone(b.Labels), func(label string) bool { return !slices.Contains(members, label) })
		return text == strings.Join(ordered, ",") || b.hasUncertainLabels()
	case "json":
		return jsonNumbersFit(text)
	}
	return true
}

func (b *binding) storesNumber(text string) bool {
	if b.from.Type == record.BigInt && (integerBits(b.Type) > 0 || b.Type == "decimal") || b.from.Type == record.Double && b.Type == "double" && b.Size == 0 {
		return text != "NaN" && !strings.HasSuffix(text, "Infinity")
	}
	if !plainNumber.MatchString(text) {
		return false
	}
	exact, ok := new(big.Rat).SetString(text)
	if !ok {
		return false
	}
	digits, _ := exact.FloatPrec()
	switch {
	case b.key && b.from.Type == record.Text && text != exact.FloatString(digits): // the keys '1' and '01' would be merged
		return false
	case b.Type == "float", b.Type == "double":
		return survivesFloat(text, exact, map[string]int{"float": 32, "double": 64}[b.Type]) && (b.Size == 0 || digits <= b.Scale)
	case b.Type == "year": // two digits would get a century
		return digits == 0 && (exact.Sign() == 0 || exact.Cmp(big.NewRat(1900, 1)) > 0)
	}
	return digits <= b.Scale
}

// survivesFloat reports whether a number is the shortest text of a floating-point number.
func survivesFloat(text string, exact *big.Rat, bits int) bool {
	f, err := strconv.ParseFloat(text, bits)
	if err != nil {
		return false
	}
	back, ok := new(big.Rat).SetString(strconv.FormatFloat(f, 'g', -1, bits))
	return ok && back.Cmp(exact) == 0
}

// jsonNumbersFit reports whether MySQL's JSON type, which has 64-bit integers and doubles, keeps all numbers of a document.
func jsonNumbersFit(document string) bool {
	d := json.NewDecoder(strings.NewReader(document))
	d.UseNumber()
	for {
		next, err := d.Token()
		if err != nil {
			return true // the server reports a syntax error
		}
		number, ok := next.(json.Number)
		if !ok {
			continue
		}
		_, signedErr := number.Int64()
		if _, unsignedErr := strconv.ParseUint(string(number), 10, 64); signedErr == nil || unsignedErr == nil {
			continue
		}
		if !plainNumber.MatchString(string(number)) {
			return false
		}
		if exact, ok := new(big.Rat).SetString(string(number)); !ok || !survivesFloat(string(number), exact, 64) {
			return false
		}
	}
}

var stringEscaper = strings.NewReplacer(`\`, `\\`, `'`, `''`, "\x00", `\0`)

// literal returns the SQL for a converted value. The session's sql_mode and character set make the escaping sufficient.
func (b *binding) literal(v targetValue) string {
	switch {
	case v.null:
		return "NULL"
	case b.Type == "float": // the literal 0.1 does not equal the stored float
		f, _ := strconv.ParseFloat(v.text, 32) // checked by convert
		return strconv.FormatFloat(f, 'e', -1, 64)
	case b.Type == "double":
		f, _ := strconv.ParseFloat(v.text, 64)
		return strconv.FormatFloat(f, 'e', -1, 64)
	case b.isNumber(): // a string would be compared as a double
		if strings.ContainsAny(v.text, "eE") {
			return b.canonical(v.text)
		}
		return v.text
	case b.isBinary():
		return "_binary'" + stringEscaper.Replace(v.text) + "'"
	}
	return "'" + stringEscaper.Replace(v.text) + "'"
}

// exactly returns an expression that compares the bytes of a text, whatever its collation.
func (b *binding) exactly(expression string) string {
	if b.isText() {
		return "CAST(CONVERT(" + expression + " USING utf8mb4) AS BINARY)"
	}
	return expression
}

// matches returns the condition that the column has a value.
func (b *binding) matches(v targetValue) string {
	name, literal := quote(b.Name), b.literal(v)
	if !b.isText() || v.null {
		return name + " <=> " + literal
	}
	return name + " = " + literal + " AND " + b.exactly(name) + " = " + b.exactly(literal) // the first comparison uses the index
}

// canonical returns equal texts for a converted value and for the result of the column's expression after that value was stored.
func (b *binding) canonical(text string) string {
	switch {
	case b.Type == "float", b.Type == "double":
		bits := map[string]int{"float": 32, "double": 64}[b.Type]
		if f, err := strconv.ParseFloat(text, bits); err == nil {
			return strconv.FormatFloat(f+0, 'g', -1, bits) // -0 + 0 is 0
		}
	case b.isNumber() && plainNumber.MatchString(text):
		if exact, ok := new(big.Rat).SetString(text); ok {
			digits, _ := exact.FloatPrec()
			return exact.FloatString(digits)
		}
	case b.isInstant(), b.Type == "time":
		if strings.Contains(text, ".") {
			text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
		}
		return strings.TrimSuffix(strings.Replace(text, "T", " ", 1), " 00:00:00")
	case b.Type == "json":
		return canonicalJSON(text)
	case b.Type == "uuid", b.Type == "inet6":
		return strings.ToLower(text)
	case b.isBinary():
		return fmt.Sprintf(`\x%x`, text)
	}
	return text
}

// canonicalJSON sorts the keys of a document and normalizes its numbers.
func canonicalJSON(text string) string {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	var document any
	if d.Decode(&document) != nil {
		return text
	}
	number := binding{column: &column{origin: origin{Type: "decimal"}}}
	var normalize func(v any) any
	normalize = func(v any) any {
		switch v := v.(type) {
		case json.Number:
			return json.Number(number.canonical(string(v)))
		case []any:
			for i := range v {
				v[i] = normalize(v[i])
			}
		case map[string]any:
			for key := range v {
				v[key] = normalize(v[key])
			}
		}
		return v
	}
	var out bytes.Buffer
	if json.NewEncoder(&out).Encode(normalize(document)) != nil {
		return text
	}
	return out.String()
}
