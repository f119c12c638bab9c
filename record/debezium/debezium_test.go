package debezium

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/record"
)

func column(t record.Type, declared string) record.Field {
	d, ok := record.ParseDeclared(declared)
	if !ok {
		panic(declared)
	}
	return record.Field{Name: "v", Type: t, Declared: d}
}

func named(typ, name string) string { return fmt.Sprintf(`"type":%q,"name":%q`, typ, name) }

// event returns an update of the column v. The field's schema and the connector may be empty.
func event(field, connector, value string) []byte {
	payload := fmt.Sprintf(`{"op":"u","source":{"connector":%q},"after":{"v":%s}}`, connector, value)
	if field == "" {
		return []byte(payload)
	}
	return fmt.Appendf(nil, `{"schema":{"type":"struct","fields":[{"type":"struct","field":"after","fields":[{"field":"v",%s}]}]},"payload":%s}`, field, payload)
}

const (
	decimal2  = `"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}`
	byteArray = "[95,95,100,101,98,101,122,105,117,109,95,117,110,97,118,97,105,108,97,98,108,101,95,118,97,108,117,101]"
)

var conversions = []struct {
	column                        record.Field
	field, connector, value, want string
}{
	{column(record.Date, ""), "", "", "19000", `"2022-01-08"`},
	{column(record.Date, ""), "", "", "-1", `"1969-12-31"`},
	{column(record.Date, ""), "", "", "2000000000", "error"},
	{column(record.Time, ""), "", "", "36000000000", `"10:00:00"`},
	{column(record.Time, ""), "", "", "36000000", `"00:00:36" warning`},
	{column(record.Time, "time(3)"), "", "postgresql", "36000000", `"10:00:00"`},
	{column(record.Time, "time(0)"), "", "mysql", "36000000", `"00:00:36"`},
	{column(record.Time, ""), "", "mysql", "-1000000", "error"},
	{column(record.IntervalT, ""), named("int64", "io.debezium.time.MicroTime"), "mysql", "-1000000", `"-00:00:01"`},
	{column(record.Timestamp, ""), "", "", "2592000000000", `"1970-01-31 00:00:00" warning`},
	{column(record.Timestamp, "timestamp(6)"), "", "", "2592000000000", `"1970-01-31 00:00:00"`},
	{column(record.Timestamp, "timestamp(3)"), "", "", "2592000000", `"1970-01-31 00:00:00"`},
	{column(record.Timestamp, ""), "", "mysql", "1735689600000", `"2025-01-01 00:00:00"`},
	{column(record.Timestamp, ""), "", "mysql", "1735689600000001", `"2025-01-01 00:00:00.000001"`},
	{column(record.Timestamp, ""), "", "sqlserver", "1735689600000001000", `"2025-01-01 00:00:00.000001"`},
	{column(record.Timestamp, ""), "", "", "-9223372036832400000", `"-infinity"`},
	{column(record.TimestampTZ, ""), named("int64", "io.debezium.time.Timestamp"), "", "-1", `"1969-12-31 23:59:59.999"`},
	{column(record.TimestampTZ, ""), "", "", `"-0043-03-15T12:00:00Z"`, `"0044-03-15T12:00:00Z BC"`},
	{column(record.TimestampTZ, ""), "", "", `"+12345-01-01T00:00:00Z"`, `"12345-01-01T00:00:00Z"`},
	{column(record.Text, ""), named("int32", "io.debezium.time.Date"), "", "19000", `"2022-01-08"`},
	{column(record.BigInt, ""), named("int32", "io.debezium.time.Date"), "", "19000", "19000"},
	{column(record.Bytea, ""), "", "", `"AP8="`, `"\\x00ff"`},
	{column(record.Bytea, ""), "", "", `"\\x00ff"`, `"\\x00ff"`},
	{column(record.Bytea, ""), `"type":"string"`, "", `"00ff"`, "error"},
	{column(record.Text, ""), `"type":"bytes","name":"io.debezium.data.Bits","parameters":{"length":"10"}`, "", `"AQI="`, `"1000000001"`},
	{column(record.JSONB, ""), "", "", `"{\"a\":1}"`, `{"a":1}`},
	{column(record.JSONB, ""), "", "", `"1},\"id\":{"`, "error"},
	{column(record.JSONB, ""), "", "", `"null"`, record.JSONNull},
	{column(record.Date, ""), "", "", "2146033979", `"infinity"`},
	{column(record.JSONB, ""), "", "millrace", `"text"`, `"text"`},
	{column(record.Numeric, ""), decimal2, "", `"/w=="`, "-0.01"},
	{column(record.Double, ""), decimal2, "", `"1234"`, "-26588.24"},
	{column(record.Numeric, "numeric(10,2)"), "", "", `"BNI="`, "12.34"},
	{column(record.Numeric, "numeric(10,2)"), "", "", `"12.34"`, `"12.34"`},
	{column(record.Numeric, "numeric(10,2)"), "", "", `"1234"`, "error"},
	{column(record.Numeric, ""), "", "", `"1234"`, `"1234"`},
	{column(record.Numeric, "numeric(10,0)"), "", "", `"1234"`, `"1234" warning`},
	{column(record.Numeric, ""), "", "", `"BNI="`, "error"},
	{column(record.Numeric, ""), "", "", `{"scale":3,"value":"BNI="}`, "1.234"},
	{column(record.Numeric, ""), "", "", `{"scale":2000000000,"value":"BNI="}`, "error"},
	{column(record.ArrayOf(record.Date), ""), "", "", "[0,null]", `["1970-01-01",null]`},
	{column(record.Text, ""), "", "", `"__debezium_unavailable_value"`, "unchanged"},
	{column(record.Bytea, ""), "", "", `"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="`, "unchanged"},
	{column(record.JSONB, ""), "", "", `{"__debezium_unavailable_value":"__debezium_unavailable_value"}`, "unchanged"},
	{column(record.ArrayOf(record.Text), ""), "", "", `["__debezium_unavailable_value"]`, "unchanged"},
	{column(record.ArrayOf(record.Date), ""), "", "", byteArray, "unchanged"},
	{column(record.Text, ""), "", "", `"__debezium_unavailable_value!"`, `"__debezium_unavailable_value!"`},
}

func TestConversions(t *testing.T) {
	for _, c := range conversions {
		warning := ""
		converter := Converter{Columns: record.Schema{c.column}, Warn: func(string) { warning = " warning" }}
		e, err := converter.Event(event(c.field, c.connector, c.value))
		got := strings.TrimSuffix(strings.TrimPrefix(string(e.Row), `{"v":`), "}") + warning
		if err != nil {
			got = "error"
		} else if len(e.Unchanged) == 1 && string(e.Row) == "{}" {
			got = "unchanged"
		}
		if got != c.want {
			t.Errorf("%s %s from %q with schema {%s}: %s (%v), want %s", c.column.TypeName(), c.value, c.connector, c.field, got, err, c.want)
		}
	}
}

func TestUnitIsLearned(t *testing.T) {
	for _, c := range []struct{ connector, first, then, want string }{
		{"postgresql", "1735689600000", "86400000", "1970-01-02 00:00:00"},
		{"postgresql", "1735689600000000", "1728000000000", "1970-01-21 00:00:00"},
		{"mysql", "1735689600000000", "86400000000", "1970-01-02 00:00:00"},
	} {
		converter := Converter{Columns: record.Schema{column(record.Timestamp, "")}}
		first, _ := converter.Event(event("", c.connector, c.first))
		then, _ := converter.Event(event("", c.connector, c.then))
		if string(first.Row) != `{"v":"2025-01-01 00:00:00"}` || string(then.Row) != `{"v":"`+c.want+`"}` {
			t.Errorf("%+v: %s, then %s", c, first.Row, then.Row)
		}
	}
}

func TestStatedUnitOverridesPrecision(t *testing.T) {
	c := Converter{Columns: record.Schema{column(record.Timestamp, "")}, Unit: record.Milliseconds}
	if e, err := c.Event(event("", "", "2592000000")); err != nil || string(e.Row) != `{"v":2592000000}` {
		t.Errorf("%s, %v", e.Row, err)
	}
}

func TestPlaceholderAfterKeyChange(t *testing.T) {
	c := Converter{Columns: record.Schema{column(record.Text, "")}}
	if _, err := c.Event([]byte(`{"op":"c","after":{"v":"__debezium_unavailable_value"}}`)); !strings.Contains(fmt.Sprint(err), "REPLICA IDENTITY FULL") {
		t.Error(err)
	}
}

func TestCheckDirect(t *testing.T) {
	for _, c := range []struct {
		column       record.Field
		field, value string
		rejected     bool
	}{
		{column(record.Text, ""), "", `"__debezium_unavailable_value"`, true},
		{column(record.Text, ""), "", `"about __debezium_unavailable_value"`, false},
		{column(record.ArrayOf(record.BigInt), ""), "", byteArray, true},
		{column(record.Bytea, ""), `"type":"bytes"`, `"AP8="`, true},
		{column(record.Bytea, ""), `"type":"bytes"`, "null", false},
		{column(record.Numeric, ""), decimal2, "12.34", false},
		{column(record.JSONB, ""), named("string", "io.debezium.data.Json"), `"{}"`, true},
		{column(record.Timestamp, ""), named("int64", "io.debezium.time.MicroTimestamp"), "2592000000000", true},
		{column(record.Timestamp, ""), named("int64", "io.debezium.time.MicroTimestamp"), "1735689600000000", false},
	} {
		row := fmt.Sprintf(`{"v":%s}`, c.value)
		if c.field != "" {
			row = fmt.Sprintf(`{"schema":{"type":"struct","fields":[{"field":"v",%s}]},"payload":%s}`, c.field, row)
		}
		if err := (&Converter{Columns: record.Schema{c.column}}).CheckDirect([]byte(row)); (err != nil) != c.rejected {
			t.Errorf("%s: %v", row, err)
		}
	}
}

// FuzzEvent checks that no record crashes the converter, and that every row is valid JSON.
func FuzzEvent(f *testing.F) {
	for i, c := range conversions {
		f.Add(uint8(i), event(c.field, c.connector, c.value))
	}
	f.Fuzz(func(t *testing.T, i uint8, value []byte) {
		c := Converter{Columns: record.Schema{conversions[int(i)%len(conversions)].column}, Key: []string{"v"}}
		_ = c.CheckDirect(value)
		key, _ := c.KeyRow(value)
		e, _ := c.Event(value)
		for _, row := range [][]byte{key, e.Row} {
			if row != nil && !json.Valid(row) {
				t.Errorf("%q becomes %q", value, row)
			}
		}
	})
}
