package formats

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/prototest"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record"
)

// runValues lists valid values of each column, the most common first.
var runValues = []struct {
	column string
	values []string
}{
	{"n bigint", []string{"1#", "0", "-1#", `"#"`, "12345678901234567"}},
	{"s text", []string{`"text #"`, `""`, `"a\"#"`, `"größer"`, "#"}},
	{"at timestamptz", []string{"1709251#", `"2024-03-01 00:00:00.#"`, `"1969-01-01T00:00:00.#+02:00"`, `"2024-02-01"`}},
	{"local timestamp", []string{`"2024-03-01 00:00:00.#"`, "1709251#"}},
	{"x double precision", []string{"0.#", "#", "-1e3"}},
	{"price numeric", []string{"1.#", "#"}},
	{"ok boolean", []string{"true", "false"}},
	{"doc jsonb", []string{`{"b":#,"a":[]}`, "#"}},
}

// runRecordOf returns a record in which one of oneIn values is unusual, and one of damageIn is probably invalid.
func runRecordOf(random *rand.Rand, oneIn, damageIn int) []byte {
	var members []string
	for _, c := range runValues {
		value := c.values[0]
		if random.IntN(oneIn) == 0 {
			value = append([]string{"null", ""}, c.values...)[random.IntN(2+len(c.values))]
		}
		if random.IntN(damageIn) == 0 {
			value = []string{`"infinity"`, `"-infinity"`, "1909251000", "[1]", "01", `"\u0000"`}[random.IntN(6)]
		}
		if name, _, _ := strings.Cut(c.column, " "); value != "" {
			members = append(members, `"`+name+`":`+strings.ReplaceAll(value, "#", fmt.Sprint(100+random.IntN(900))))
		}
	}
	return []byte("{" + strings.Join(members, ",") + "}")
}

const runProto = `syntax = "proto3"; package test; import "google/protobuf/timestamp.proto";
	message M { int64 n = 1; string s = 2; google.protobuf.Timestamp at = 3; optional string local = 4; double x = 5; uint64 price = 6; bool ok = 7; repeated int32 doc = 20; }`

// runMessageOf is runRecordOf for runProto. Some records have the prefix of a serializer.
func runMessageOf(random *rand.Rand, oneIn, damageIn int) (message []byte) {
	if random.IntN(oneIn) == 0 {
		message = []byte{0, 0, 0, 0, 1, 0}
	}
	number := func(field protowire.Number, v uint64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), v)
	}
	text := func(field protowire.Number, v string) []byte {
		return protowire.AppendString(protowire.AppendTag(nil, field, protowire.BytesType), v)
	}
	n := random.Uint64() >> random.IntN(64)
	for _, field := range [][]byte{
		number(1, n), text(2, fmt.Sprint("größer ", n)), text(3, string(number(1, 1709251000+n%900))+string(number(2, n%1e9))), text(4, "2024-03-01 00:00:00"),
		protowire.AppendFixed64([]byte{5<<3 | 1}, n>>2), number(6, n), number(7, n%2), number(20, n%100),
	} {
		if random.IntN(damageIn) == 0 {
			field = [][]byte{text(2, "\xff"), text(3, string(number(1, 1909251000))), text(4, "never"), {0x80}}[random.IntN(4)]
		}
		if random.IntN(oneIn) == 0 {
			field = bytes.Repeat(field, random.IntN(3))
		}
		message = append(message, field...)
	}
	return message
}

func TestJSONRuns(t *testing.T)     { testRuns(t, JSON, runRecordOf) }
func TestProtobufRuns(t *testing.T) { testRuns(t, Protobuf, runMessageOf) }

type recordMaker func(random *rand.Rand, oneIn, damageIn int) []byte

// testRuns compares rows, dead letters and event times with those of a decoder that reads one record at a time.
func testRuns(t *testing.T, format string, recordOf recordMaker) {
	random, descriptors := rand.New(rand.NewPCG(7, 8)), prototest.Compile(t, runProto)
	var declared []string
	for _, c := range runValues {
		declared = append(declared, c.column)
	}
	names := strings.Fields("n s at local x price ok doc _offset _key _watermark _timestamp _partition _arrival")
	for series := range 120 {
		s := stream(format, declared...)
		s.Reading, s.MaxAheadUs = record.NewestReading(), random.Int64N(2)*3600*record.MicrosPerSecond
		s.DescriptorSet, s.Message, s.Reading.ProtobufDefaults = descriptors, "test.M", true
		s.WatermarkColumn, s.Key = []string{"at", "at", ""}[random.IntN(3)], []string{"n", "s", ""}[random.IntN(3)]
		columns := make([]string, random.IntN(12))
		for i := range columns {
			columns[i] = names[random.IntN(len(names))]
		}
		var decoders [2]*Decoder
		var rows [2]*record.Delta
		for i := range decoders {
			d, err := NewDecoder(s, columns)
			if err != nil || !d.runs {
				t.Fatalf("the decoder does not use runs: %v", err)
			}
			d.runs, decoders[i], rows[i] = i == 0, d, record.NewDelta(d.Schema(), 0)
		}
		for range 3 {
			m := Meta{BaseOffset: 1000, Tick: 1709251800 * record.MicrosPerSecond, TimeMicros: 5, Kafka: random.IntN(2) == 0}
			raw := runBatch(t, random, recordOf, m.Kafka)
			var got [2]strings.Builder
			for i, d := range decoders {
				from := rows[i].N
				err := d.Decode(raw, m, rows[i], func(at ids.Offset, key []byte, hasKey bool, value []byte, err error) {
					fmt.Fprintf(&got[i], "dead after %d rows: %d %q %v %q %v\n", rows[i].N, at, key, hasKey, value, err)
				})
				fmt.Fprintln(&got[i], err, rows[i].N, d.HasEventTime, d.MaxEventTime)
				for k := range columns {
					for row := from; row < rows[i].Cols[k].N; row++ {
						fmt.Fprintln(&got[i], columns[k], row, rows[i].Cols[k].Value(row))
					}
				}
			}
			want := strings.Split(got[1].String(), "\n")
			for i, line := range strings.Split(got[0].String(), "\n") {
				if line != want[i] {
					t.Fatalf("series %d: got %s, want %s", series, line, want[i])
				}
			}
		}
		if rows[0].N < 60 {
			t.Fatalf("series %d has only %d valid records", series, rows[0].N)
		}
	}
}

func runBatch(t *testing.T, random *rand.Rand, recordOf recordMaker, kafka bool) []byte {
	var native BatchBuilder
	var records []recordbatch.Record
	oneIn, damageIn := 1<<(3+random.IntN(8)), 1<<(7+random.IntN(8))
	for i := range 40 + random.IntN(200) {
		r := recordbatch.Record{Timestamp: random.Int64N(1000), Value: recordOf(random, oneIn, damageIn)}
		if i%3 > 0 {
			r.Key = fmt.Append(nil, i)
		}
		if random.IntN(damageIn) == 0 {
			r.Value = []byte("\x00\x00\x00\x00\x01not JSON")
		}
		native.Add(r.Key, r.Key != nil, r.Value)
		records = append(records, r)
	}
	if kafka {
		return kafkaBody(t, recordbatch.None, records...)
	}
	return native.Payload()
}
