package encodings

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/record/geometry"
	"github.com/millrace/millrace/record/textsearch"
	"github.com/millrace/millrace/test/kit/process"
)

// value is a column's declaration, and the text and JSON of a value for it. Many values have more digits than their column keeps.
type value struct {
	declaration string
	oid         uint32
	text, json  string
}

var values = []value{
	{"REAL", pgtype.Float4OID, "19.99", "19.99"},
	{"REAL", pgtype.Float4OID, "19.989999771118164", "19.989999771118164"},
	{"REAL", pgtype.Float4OID, "1073741824", "1.0737418e9"},
	{"REAL[]", pgtype.Float4ArrayOID, "{19.99,0.1}", "[19.989999771118164, 0.1]"},
	{"DOUBLE PRECISION", pgtype.Float8OID, "0.1", "1e-1"},
	{"SMALLINT", pgtype.Int2OID, "-7", "-7"},
	{"INTEGER", pgtype.Int4OID, "-2147483648", "-2147483648"},
	{"BIGINT", pgtype.Int8OID, "9007199254740993", "9007199254740993"},
	{"NUMERIC", pgtype.NumericOID, "12300.4500", "12300.4500"},
	{"NUMERIC(6, 2)", pgtype.NumericOID, "1.005", "1.005"},
	{"BOOLEAN", pgtype.BoolOID, "t", "true"},
	{"TEXT", pgtype.TextOID, "é ", `"\u00e9 "`},
	{"VARCHAR(2)", pgtype.VarcharOID, "ab  ", `"ab  "`},
	{"CHAR(4)", pgtype.BPCharOID, "ab ", `"ab"`},
	{"BYTEA", pgtype.ByteaOID, `\x00ff`, `"\\x00ff"`},
	{"UUID", pgtype.UUIDOID, "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", `"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"`},
	{"DATE", pgtype.DateOID, "1969-12-31", `"1969-12-31"`},
	{"TIME(1)", pgtype.TimeOID, "10:00:00.250000", `"10:00:00.25"`},
	{"TIMESTAMP(0)", pgtype.TimestampOID, "2026-03-01 10:00:00.6", `"2026-03-01T10:00:00.6"`},
	{"TIMESTAMPTZ", pgtype.TimestamptzOID, "2026-03-01 10:00:00.000001+02", `"2026-03-01T08:00:00.000001Z"`},
	{"INTERVAL", pgtype.IntervalOID, "1 mon 2 days 25:00:00", `"P1M2DT25H"`},
	{"JSONB", pgtype.JSONBOID, `{"b": 1, "a": [true]}`, `{"a":[true],"b":1}`},
	{"INET", pgtype.InetOID, "2001:DB8::1/128", `"2001:db8::1"`},
	{"CIDR", pgtype.CIDROID, "10.0.0.0/8", `"10.0.0.0/8"`},
	{"MACADDR", pgtype.MacaddrOID, "08:00:2B:01:02:03", `"08:00:2b:01:02:03"`},
	{"TEXT[]", pgtype.TextArrayOID, `{"a b",NULL}`, `["a b", null]`},
	{"GEOMETRY", geometry.OID, "SRID=4326;POINT(13.4 52.5)", `{"type": "Point", "coordinates": [13.4, 52.5], "crs": {"type": "name", "properties": {"name": "EPSG:4326"}}}`},
	{"TSVECTOR", pgtype.TSVectorOID, "'cat':1,3A 'rat':2", `"rat:2 cat:3A,1"`},
	{"TSQUERY", textsearch.QueryOID, "cat & rat", `"('cat'&'rat')"`},
	{"STRUCT<r REAL, n NUMERIC(6, 2), s TEXT>", pgtype.RecordOID, `(19.99,1.005,"a b")`, `{"s": "a b", "n": 1.005, "r": 19.989999771118164}`},
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// binaryOf encodes a value with the driver, or here if the driver cannot, so that the server is not its own oracle.
func binaryOf(v value) []byte {
	switch v.oid {
	case geometry.OID: // big-endian EWKB of a point with an SRID
		return must(binary.Append([]byte{0, 0x20, 0, 0, 1, 0, 0, 4326 >> 8, 4326 & 0xff}, binary.BigEndian, []float64{13.4, 52.5}))
	case textsearch.QueryOID: // three items: AND, and its right and left operands without weights
		return []byte("\x00\x00\x00\x03" + "\x02\x02" + "\x01\x00\x00rat\x00" + "\x01\x00\x00cat\x00")
	}
	m := pgtype.NewMap()
	typ, _ := m.TypeForOID(v.oid)
	return must(m.Encode(v.oid, pgtype.BinaryFormatCode, must(typ.Codec.DecodeValue(m, v.oid, pgtype.TextFormatCode, []byte(v.text))), nil))
}

type sender struct {
	*process.Node
	t    *testing.T
	conn *pgconn.PgConn
}

func start(t *testing.T) sender {
	n := process.Start(t)
	conn := must(pgconn.Connect(t.Context(), n.URL()))
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return sender{n, t, conn}
}

func (s sender) with(statement string, parameter []byte, oid uint32, format int16) [][][]byte {
	s.t.Helper()
	result := s.conn.ExecParams(s.t.Context(), statement, [][]byte{parameter}, []uint32{oid}, []int16{format}, nil).Read()
	if result.Err != nil {
		s.t.Errorf("%s: %v", statement, result.Err)
	}
	return result.Rows
}

func (s sender) copy(table, format, data string) {
	s.t.Helper()
	if _, err := s.conn.CopyFrom(s.t.Context(), strings.NewReader(data), "COPY "+table+" FROM STDIN (FORMAT "+format+")"); err != nil {
		s.t.Errorf("COPY %s as %s: %v", table, format, err)
	}
}

func (s sender) post(path string, body any) []byte {
	s.t.Helper()
	response := must(http.Post("http://"+s.HTTP+path, "application/json", bytes.NewReader(must(json.Marshal(body)))))
	defer response.Body.Close()
	answer := must(io.ReadAll(response.Body))
	if response.StatusCode != http.StatusOK {
		s.t.Errorf("POST %s: %s", path, answer)
	}
	return answer
}

func (s sender) produce(stream string, record []byte) {
	s.t.Helper()
	c := must(client.Dial(s.t.Context(), []string{s.GRPC}))
	defer c.Close()
	p := must(c.Producer(s.t.Context(), stream))
	if err := p.Send(s.t.Context(), nil, record, nil); err != nil {
		s.t.Fatal(err)
	}
	if err := p.Flush(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

func (s sender) load(table, name, content string) {
	s.t.Helper()
	path := filepath.Join(s.t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.MustCommand("send", table, path)
}

func TestEveryTypeHasOneStoredValue(t *testing.T) {
	s := start(t)
	for i, v := range values {
		table, literal, quoted := fmt.Sprint("t", i), "'"+strings.ReplaceAll(v.text, "'", "''")+"'", `"`+strings.ReplaceAll(v.text, `"`, `""`)+`"`
		s.SQL("CREATE TABLE %s (way TEXT PRIMARY KEY, v %s) WITH (partitions = 1)", table, v.declaration)
		insert := func(way string) string { return "INSERT INTO " + table + " VALUES ('" + way + "', $1)" }
		s.SQL("INSERT INTO %s VALUES ('literal', %s)", table, literal)
		s.with(insert("untyped"), []byte(v.text), 0, pgtype.TextFormatCode)
		s.with(insert("text"), []byte(v.text), v.oid, pgtype.TextFormatCode)
		s.copy(table, "text", "copy text\t"+strings.ReplaceAll(v.text, `\`, `\\`)+"\n")
		s.copy(table, "csv", "copy csv,"+quoted+"\n")
		ways, parameter := "11", any(json.RawMessage(v.json))
		if v.oid == pgtype.RecordOID { // rows have no binary input, and their parameters are text
			ways, parameter = "9", v.text
		} else {
			s.with(insert("binary"), binaryOf(v), v.oid, pgtype.BinaryFormatCode)
			row := []byte("PGCOPY\n\xff\r\n\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x02")
			for _, field := range [][]byte{[]byte("copy binary"), binaryOf(v)} {
				row = append(binary.BigEndian.AppendUint32(row, uint32(len(field))), field...)
			}
			s.copy(table, "binary", string(row)+"\xff\xff")
		}
		s.post("/sql", map[string]any{"query": insert("http"), "params": []any{parameter}})
		s.produce(table, []byte(`{"way": "json", "v": `+v.json+`}`))
		s.load(table, "rows.csv", "way,v\ncsv file,"+quoted+"\n")
		parquet, _ := s.MustCommand("sql", "--format", "parquet", "-c", "SELECT 'parquet' AS way, "+literal+"::"+v.declaration+" AS v")
		s.load(table, "rows.parquet", parquet)

		s.Await("SELECT count(*) FROM "+table, "[["+ways+"]]")
		if groups := s.SQL("SELECT v, array_agg(way) FROM %s GROUP BY v, v::text", table); len(groups) != 1 {
			t.Errorf("%s %s is stored as %v", v.declaration, v.text, groups)
		}
		s.compareRecords(table, v)
		if strings.Contains(v.declaration, "(") {
			continue // a comparison does not round its operand
		}
		find := "SELECT count(*) FROM " + table + " WHERE v = $1"
		for way, rows := range map[string][][][]byte{
			"untyped": s.with(find, []byte(v.text), 0, pgtype.TextFormatCode),
			"text":    s.with(find, []byte(v.text), v.oid, pgtype.TextFormatCode),
			"binary":  s.with(find, binaryOf(v), v.oid, pgtype.BinaryFormatCode),
		} {
			if got := fmt.Sprintf("%s", rows); got != "[["+ways+"]]" {
				t.Errorf("%s %s as a parameter (%s) finds %s of %s rows", v.declaration, v.text, way, got, ways)
			}
		}
	}
}

func TestRealIsTheSameInKeysViewsAndBinaryRecords(t *testing.T) {
	s := start(t)
	price, bits := values[0], math.Float32bits(19.99)
	s.SQL("CREATE TABLE prices (id INT PRIMARY KEY, r REAL UNIQUE); INSERT INTO prices VALUES (1, 19.99)")
	err := s.conn.ExecParams(t.Context(), "INSERT INTO prices VALUES (2, $1)", [][]byte{binaryOf(price)}, nil, []int16{pgtype.BinaryFormatCode}, nil).Read().Err
	if process.SQLState(err) != "23505" {
		t.Errorf("a second 19.99 in a UNIQUE column: got %v, want 23505", err)
	}

	descriptor := must(proto.Marshal(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{{
		Name: new("price.proto"), Syntax: new("proto3"), MessageType: []*descriptorpb.DescriptorProto{{Name: new("Price"), Field: []*descriptorpb.FieldDescriptorProto{{
			Name: new("r"), Number: new(int32(1)), Type: descriptorpb.FieldDescriptorProto_TYPE_FLOAT.Enum(), Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(),
		}}}},
	}}}))
	s.SQL("CREATE STREAM in_protobuf (r REAL) WITH (format = 'protobuf', message = 'Price', descriptor = '%s')", base64.StdEncoding.EncodeToString(descriptor))
	s.SQL("CREATE STREAM in_avro (r REAL) WITH (format = 'avro'); CREATE STREAM in_csv (r REAL) WITH (format = 'csv'); CREATE STREAM doubles (d DOUBLE PRECISION)")
	s.SQL("CREATE MATERIALIZED VIEW counts AS SELECT r, count(*) AS n FROM (SELECT r FROM prices UNION ALL SELECT r FROM in_protobuf UNION ALL " +
		"SELECT r FROM in_avro UNION ALL SELECT r FROM in_csv UNION ALL SELECT d::real FROM doubles) AS x GROUP BY r")
	var schema struct{ ID uint32 }
	registered := s.post("/subjects/in_avro-value/versions", map[string]any{"schema": `{"type": "record", "name": "Price", "fields": [{"name": "r", "type": "float"}]}`})
	if err := json.Unmarshal(registered, &schema); err != nil {
		t.Fatal(err)
	}
	s.produce("in_avro", binary.LittleEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte{0}, schema.ID), bits))
	s.produce("in_protobuf", protowire.AppendFixed32(protowire.AppendTag(nil, 1, protowire.Fixed32Type), bits))
	s.produce("in_csv", []byte("19.989999771118164"))
	s.SQL("INSERT INTO doubles VALUES (19.989999771118164)")
	s.Await("SELECT r, n FROM counts", "[[19.99 5]]")
}
