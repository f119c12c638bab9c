package brokers

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/test/kit/process"
)

// value is a value in PostgreSQL's text format and in JSON. Both are written out here, so that the oracle does not depend on Millrace's encoders.
type value struct{ text, json string }

func quoted(text string) value {
	encoded, _ := json.Marshal(text)
	return value{text, string(encoded)}
}

func number(text string) value { return value{text, text} }

var null = value{process.Null, "null"}

var columns = []struct {
	name, typ string
	values    []value
}{
	{"i", "BIGINT", []value{number("0"), number("9223372036854775807"), number("-9223372036854775808"), number("9007199254740993")}},
	{"f", "DOUBLE PRECISION", []value{number("1.7976931348623157e+308"), number("5e-324"), number("0.1"), quoted("NaN"), quoted("-Infinity")}},
	{"m", "NUMERIC", []value{number("1.10"), number("-123456789012345678901234567890.000000000000000000001"), quoted("NaN")}},
	{"s", "TEXT", []value{quoted(""), quoted("null"), quoted("'\"\\\r\n\t\x01"), quoted("é日本🙂\uffff"), quoted(strings.Repeat("long ", 8000))}},
	{"b", "BYTEA", []value{quoted(`\x`), quoted(`\x00ff0d0a`)}},
	{"ok", "BOOLEAN", []value{{"t", "true"}, {"f", "false"}}},
	{"at", "TIMESTAMPTZ", []value{{"1969-12-31 23:59:59.999999+00", `"1969-12-31T23:59:59.999999Z"`}, {"9999-12-31 23:59:59.000001+00", `"9999-12-31T23:59:59.000001Z"`}, quoted("infinity")}},
	{"day", "DATE", []value{quoted("0001-01-01"), quoted("4713-01-01 BC"), quoted("-infinity")}},
	{"clock", "TIME", []value{quoted("00:00:00"), quoted("24:00:00"), quoted("12:00:00.000001")}},
	{"span", "INTERVAL", []value{quoted("1 year 2 mons -3 days +04:05:06.000007")}},
	{"u", "UUID", []value{quoted("ffffffff-0000-4000-8000-000000000001")}},
	{"j", "JSONB", []value{number(`{"a": [1.10, null, "\n"]}`), number(`"text"`), number("[]")}},
	{"list", "TEXT[]", []value{{"{}", "[]"}, {`{NULL,"NULL","a,b"}`, `[null,"NULL","a,b"]`}}},
}

// keys are awkward in a header, a subject, a topic or a Redis key.
var keys = []string{
	"", " ", " a ", "a", "A", "a\nb", "a\r\n\r\nb", "\x7f\u0085", "é日本🙂", "a/b", "a.b", "a:b", "+", "#", "*", ">", "%41", "50%", "$SYS", `{"z":1}`, "null", `"a"`, `it's`, `\N`,
	strings.Repeat("k", 1000),
}

// row holds the columns k and n, followed by those in columns. n is unique.
type row []value

func newRow(rng *rand.Rand, n int) row {
	r := row{quoted(keys[rng.IntN(len(keys))]), number(strconv.Itoa(n))}
	for _, c := range columns {
		if i := rng.IntN(len(c.values) + 1); i < len(c.values) {
			r = append(r, c.values[i])
		} else {
			r = append(r, null)
		}
	}
	return r
}

func (r row) key() string { return r[0].text }

func columnNames() []string {
	names := []string{"k", "n"}
	for _, c := range columns {
		names = append(names, c.name)
	}
	return names
}

func definition(keyed bool) string {
	text := "k TEXT, n BIGINT"
	for _, c := range columns {
		text += ", " + c.name + " " + c.typ
	}
	if keyed {
		text += ", PRIMARY KEY (k)"
	}
	return text
}

func (r row) json() string {
	var members []string
	for i, name := range columnNames() {
		members = append(members, fmt.Sprintf("%q:%s", name, r[i].json))
	}
	return "{" + strings.Join(members, ",") + "}"
}

func (r row) texts() []string {
	var out []string
	for _, v := range r {
		out = append(out, v.text)
	}
	return out
}

func literal(text string) string {
	if text == process.Null {
		return "NULL"
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}

func (r row) sql() string {
	literals := r.texts()
	for i := range literals {
		literals[i] = literal(literals[i])
	}
	return "(" + strings.Join(literals, ", ") + ")"
}

// canonical rewrites JSON with sorted members and uniform escapes, and keeps the digits of numbers.
func canonical(text string) string {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var document any
	if err := decoder.Decode(&document); err != nil {
		return "malformed: " + text
	}
	out, _ := json.Marshal(document)
	return string(out)
}

// model is what every stream and table must contain.
type model struct {
	events    []row
	table     map[string]row
	malformed int
}

// compare reports the first difference between two multisets. Unless exact is set, an element may be repeated.
func compare(what string, got, want []string, exact bool) error {
	counts := map[string]int{}
	for _, element := range got {
		counts[element]++
	}
	for _, element := range want {
		if n := counts[element]; n == 0 || n > 1 && exact {
			return fmt.Errorf("%s has %d elements for %d; it has %d times: %.600q", what, len(got), len(want), n, element)
		}
		delete(counts, element)
	}
	for _, element := range slices.Sorted(maps.Keys(counts)) {
		return fmt.Errorf("%s has the extra element %.600q", what, element)
	}
	return nil
}

func mapped[T any](in []T, fn func(T) string) []string {
	out := make([]string, len(in))
	for i, element := range in {
		out[i] = fn(element)
	}
	return out
}
