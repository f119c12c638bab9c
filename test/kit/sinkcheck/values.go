package sinkcheck

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// values has test values for each type, in PostgreSQL's text format. The first value of a type is ordinary: every target must accept it.
var values = map[string][]string{
	"boolean":          {"true", "false"},
	"bigint":           {"42", "0", "-1", "9223372036854775807", "-9223372036854775808", "9007199254740993"},
	"double precision": {"1.5", "0.1", "-0", "5e-324", "1.7976931348623157e308", "1e20", "NaN", "Infinity", "-Infinity"},
	"numeric":          {"12.25", "0", "-0.000000001", "99999999999999999999.999999999", strings.Repeat("7", 70), "0." + strings.Repeat("3", 45), "NaN", "Infinity"},
	"text":             {"plain", "", " ", "NULL", `'"\`, `\N`, "a,b=c d\t{e}", "line\nbreak\r", "é日本🙂", "%s $1 ?", "2026-01-01", strings.Repeat("long ", 4000)},
	"bytea":            {`\x0102`, `\x`, `\x00`, `\xff005c27`},
	"timestamptz": {"2026-01-02 03:04:05+00", "2026-01-02 03:04:05.678901+00", "1969-12-31 23:59:59.999999+00", "0001-01-01 00:00:00+00", "0044-03-15 12:00:00+00 BC",
		"9999-12-31 23:59:59.999999+00", "200000-01-01 00:00:00+00", "infinity", "-infinity"},
	"timestamp": {"2026-01-02 03:04:05", "2026-03-29 02:30:00.000001", "0001-01-01 00:00:00", "1582-10-10 00:00:00", "infinity"},
	"date":      {"2026-01-02", "1969-12-31", "0001-01-01", "1582-10-10", "0044-03-15 BC", "9999-12-31", "200000-01-01", "infinity"},
	"time":      {"03:04:05", "00:00:00", "23:59:59.999999", "24:00:00"},
	"interval":  {"01:02:03", "0", "1 mon -1 day", "-00:00:00.000001", "178000000 years", "1000 days 2000000:00:00"},
	"uuid":      {"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff"},
	"inet":      {"192.0.2.1", "2001:db8::1", "192.0.2.0/24"},
	"jsonb": {`{"a": 1}`, `{}`, `{"a": null}`, `{"b": [1, 2.5]}`, `{"c": 12345678901234567890}`, `{"d": 0.` + strings.Repeat("1", 40) + `}`, `{"$e": 1, "f.g": "\"é\n"}`, `{"": 1}`,
		`[]`, `"text"`, strings.Repeat(`{"n": `, 250) + "1" + strings.Repeat("}", 250)},
	"bigint[]": {"{1,2,2}", "{}", "{NULL,1}", "{{1,2},{3,4}}", "{-9223372036854775808}"},
	"text[]":   {"{a,b}", `{""}`, `{"NULL",NULL}`, `{"a,b","\"\\","{}"}`},
}

// AllTypes returns the types that the oracle has values for.
func AllTypes() []string {
	return []string{"boolean", "bigint", "double precision", "numeric", "text", "bytea", "timestamptz", "timestamp", "date", "time", "interval", "uuid", "inet", "jsonb",
		"bigint[]", "text[]"}
}

// keys has distinct key values for each type, of which the first ordinaryKeys must be accepted by every target. A "|" separates spellings of one value.
var keys = map[string][]string{
	"text": {"a", "b", "c", "d", "A", "a ", " a", "", "é", "e\u0301", "e", "ß", "ss", "🙂", "🙃", "NULL", "null", "1", "01", "a:b", "a,b=c", `a\`, `a\,b`, `["a","b"]`, "a/../b?c#d", "'\"",
		"a\nb", "$gt", strings.Repeat("k", 600) + "1", strings.Repeat("k", 600) + "2"},
	"bigint":  {"1", "2", "3", "4", "0", "-1", "9007199254740992", "9007199254740993", "9223372036854775807", "-9223372036854775808"},
	"numeric": {"1.5", "2", "3", "4", "0", "1|1.0|1.00", "10|10.0", "0.1", "0.100000000000000001"},
	"bytea":   {`\x01`, `\x02`, `\x03`, `\x04`, `\x`, `\x00`, `\x0100`, `\xff`},
	"timestamptz": {"2026-01-01 00:00:00+00", "2026-01-02 00:00:00+00", "2026-01-03 00:00:00+00", "2026-01-04 00:00:00+00", "2026-01-01 00:00:00.000001+00",
		"2026-01-01 00:00:00.000002+00", "2026-01-01 00:00:00.001+00", "1969-12-31 23:59:59.999999+00", "0001-01-01 00:00:00+00", "infinity"},
}

const ordinaryKeys = 4

// quote returns the SQL literal of a value in text format.
func quote(text string) string {
	if text == process.Null {
		return "NULL"
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}

var negativeYear = regexp.MustCompile(`^-(\d{4,6})(-.*)$`)

// textOf returns the text format of a value that a target's client library returned for a column of a type.
func textOf(v any, typ string) string {
	element, array := strings.CutSuffix(typ, "[]")
	switch v := v.(type) {
	case nil:
		return process.Null
	case []byte:
		if typ == "bytea" {
			return `\x` + hex.EncodeToString(v)
		}
		return textOf(string(v), typ)
	case json.RawMessage:
		return textOf(string(v), typ)
	case string:
		var list []any
		d := json.NewDecoder(strings.NewReader(v))
		if d.UseNumber(); array && strings.HasPrefix(v, "[") && d.Decode(&list) == nil {
			return textOf(list, typ)
		}
		// ISO 8601 writes the year 44 BC as -0043, which SQL does not accept.
		if m := negativeYear.FindStringSubmatch(v); m != nil && (typ == "date" || strings.HasPrefix(typ, "timestamp")) {
			year, _ := strconv.Atoi(m[1])
			return fmt.Sprintf("%04d%s BC", year+1, m[2])
		}
		return v
	case float64:
		return strings.Replace(strconv.FormatFloat(v, 'g', -1, 64), "Inf", "Infinity", 1)
	case time.Time:
		return timeText(v.UTC())
	}
	if list := reflect.ValueOf(v); array && list.Kind() == reflect.Slice {
		parts := make([]string, list.Len())
		for i := range parts {
			switch e := list.Index(i).Interface(); {
			case e == nil:
				parts[i] = "NULL"
			case reflect.TypeOf(e).Kind() == reflect.Slice:
				parts[i] = textOf(e, typ)
			default:
				parts[i] = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(textOf(e, element)) + `"`
			}
		}
		return "{" + strings.Join(parts, ",") + "}"
	}
	return fmt.Sprint(v)
}

func timeText(t time.Time) string {
	year, era := t.Year(), ""
	if year <= 0 {
		year, era = 1-year, " BC"
	}
	return fmt.Sprintf("%04d-%s+00%s", year, t.Format("01-02 15:04:05.000000"), era)
}

// DecodeJSON returns the columns of a row that a target stores as a JSON object, as Oracle.Read must return them.
func (t *Table) DecodeJSON(object []byte) (map[string]any, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(object, &fields); err != nil {
		return nil, err
	}
	row := map[string]any{}
	for _, c := range t.Columns {
		var text string
		switch raw := fields[c.Name]; {
		case raw == nil || string(raw) == "null":
		case c.Type != "jsonb" && json.Unmarshal(raw, &text) == nil:
			row[c.Name] = text
		default:
			row[c.Name] = raw
		}
	}
	return row, nil
}
