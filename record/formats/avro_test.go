package formats

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

func avroStream(schema string, columns ...*millracev1.Column) *streamv1.Stream {
	s := &streamv1.Stream{Name: "s", Format: Avro, Columns: columns, Reading: record.NewestReading(),
		Avro: &millracev1.Avro{Schemas: []*millracev1.AvroSchema{{Id: 1, Text: schema}}}}
	s.Reading.AvroWriter = 1
	return s
}

// readAvro returns the first column of a record as text, or "dead".
func readAvro(t *testing.T, s *streamv1.Stream, value []byte, tick ids.Tick) (string, error) {
	t.Helper()
	d, err := NewDecoder(s, []string{s.Columns[0].Name})
	if err != nil {
		t.Fatal(err)
	}
	var b BatchBuilder
	b.Add(nil, false, value)
	rows, why := record.NewDelta(d.Schema(), 0), error(nil)
	if err := d.Decode(b.Payload(), Meta{Tick: tick}, rows, func(_ ids.Offset, _ []byte, _ bool, _ []byte, err error) { why = err }); err != nil {
		return "", err
	}
	if rows.N == 0 {
		t.Log(why)
		return "dead", nil
	}
	return string(record.AppendText(nil, &rows.Cols[0], 0)), nil
}

// The schema that is generated for a column holds its values exactly.
func TestAvroGeneratedSchema(t *testing.T) {
	for _, c := range [][]string{
		{"boolean", "", "t"}, {"bigint", "", "-9223372036854775808"}, {"double precision", "", "NaN", "-0", "0.1"},
		{"numeric", "", "1.10", "NaN"}, {"numeric", "numeric(10,2)", "-1.50", "0.00"}, {"text", "", `a"\x00`, ""}, {"bytea", "", `\x00ff`},
		{"timestamptz", "", "2026-01-02 03:04:05.000006+00", "infinity", "-infinity", "0044-03-15 00:00:00+00 BC", "12345-01-01 00:00:00+00"},
		{"timestamp", "", "1969-12-31 23:59:59.999999", "0044-03-15 00:00:00 BC"}, {"date", "", "2026-12-26", "infinity", "-infinity", "0001-01-01 BC"},
		{"time", "", "24:00:00", "01:02:03.000004"}, {"interval", "", "-1 mons +2 days 00:00:00.000001"}, {"uuid", "", "00000000-0000-0000-0000-000000000001"},
		{"jsonb", "", `{"a": [1.0, null]}`, `"text"`}, {"inet", "", "10.0.0.1/8"}, {"bigint[]", "", "{1,NULL}", "{}"},
		{"record", "struct<a bigint,\"b c\" text[]>", `(1,"{x,y}")`, "(,)"},
	} {
		s := avroStream("", &millracev1.Column{Name: "a column", Type: c[0], Declared: c[1]})
		var err error
		if s.Avro.Schemas[0].Text, err = AvroSchemaOf(s); err != nil {
			t.Fatal(err)
		}
		e, err := NewEncoder(s)
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range c[2:] {
			v, err := e.cols[0].Field.Parse(text)
			if err != nil {
				t.Fatal(err)
			}
			row := record.NewDelta(record.Schema{e.cols[0].Field}, 1)
			row.Cols[0].AppendValue(v)
			value, err := e.Encode(nil, row, 0)
			if err != nil {
				t.Errorf("%s %s: %v", c[0], text, err)
			} else if got, err := readAvro(t, s, value, 1); got != text || err != nil {
				t.Errorf("%s %s is read as %s, %v", c[0], text, got, err)
			}
		}
	}
}

func TestAvroPins(t *testing.T) {
	s := avroStream(`"long"`, &millracev1.Column{Name: "n", Type: "bigint"})
	s.Avro.Schemas = append(s.Avro.Schemas, &millracev1.AvroSchema{Id: 2, Text: `"long"`, AfterTick: 10}, &millracev1.AvroSchema{Id: 3})
	s.Avro.Gaps = []*millracev1.AvroGap{{FirstId: 1, LastId: 9, ThroughTick: 10}}
	var got []string
	for _, id := range []byte{1, 2, 3, 4} {
		for _, tick := range []ids.Tick{10, 11} {
			text, err := readAvro(t, s, []byte{0, 0, 0, 0, id, 14}, tick)
			if fault.HasReason(err, ReasonNewSchema) {
				text = "pending"
			}
			got = append(got, text)
		}
	}
	if want := []string{"7", "7", "dead", "7", "dead", "dead", "dead", "pending"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// What the subject's schema cannot hold is refused, and not dropped.
func TestAvroRefusals(t *testing.T) {
	for _, c := range [][4]string{
		{`"name":"other","type":["null","long"]`, "bigint", "1", `no field "a"`},
		{`"name":"a","type":"int"`, "bigint", "3000000000", "out of range"},
		{`"name":"a","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":1}`, "numeric", "1.25", "does not fit"},
		{`"name":"a","type":{"type":"enum","name":"E","symbols":["X"]}`, "text", "Y", "no symbol"},
		{`"name":"a","type":{"type":"long","logicalType":"timestamp-millis"}`, "timestamptz", "2026-01-01 00:00:00.0001+00", "primary key"},
	} {
		s := avroStream(fmt.Sprintf(`{"type":"record","name":"R","fields":[{%s}]}`, c[0]), &millracev1.Column{Name: "a", Type: c[1]})
		s.PrimaryKey = []string{"a"}
		e, err := NewEncoder(s)
		if err != nil {
			t.Fatal(err)
		}
		v, _ := e.cols[0].Field.Parse(c[2])
		row := record.NewDelta(record.Schema{e.cols[0].Field}, 1)
		row.Cols[0].AppendValue(v)
		if _, err := e.Encode(nil, row, 0); err == nil || !strings.Contains(err.Error(), c[3]) {
			t.Errorf("%s into {%s}: %v", c[2], c[0], err)
		}
	}
}
