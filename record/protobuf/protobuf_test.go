package protobuf_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/protobuf"
)

// reader decodes the records of a writer. It checks each verdict against a decoder that wants no column.
type reader struct {
	columns    record.Schema
	all, check *protobuf.Decoder
	single     []*protobuf.Decoder // for each column alone
	values     []record.Value
}

func newReader(t testing.TB, columns record.Schema, declared, writer compiled) *reader {
	t.Helper()
	r := &reader{columns: columns}
	for _, decoder := range []**protobuf.Decoder{&r.all, &r.check} {
		var selected []protobuf.Column
		for i, c := range columns {
			selected = append(selected, protobuf.Column{Field: c, At: i, Wanted: decoder == &r.all})
		}
		var err error
		if *decoder, err = protobuf.NewDecoder(selected, declared.Message, writer.Message, nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range columns {
		d, err := protobuf.NewDecoder([]protobuf.Column{{Field: c, Wanted: true}}, declared.Message, writer.Message, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.single, r.values = append(r.single, d), append(r.values, record.Value{Type: c.Type})
	}
	return r
}

func (r *reader) decode(t testing.TB, wire []byte) error {
	t.Helper()
	verdict := r.check.Decode(wire, r.values)
	err := r.all.Decode(wire, r.values)
	if fmt.Sprint(verdict) != fmt.Sprint(err) {
		t.Fatalf("%x: the verdict is %v with all columns, and %v with none", wire, err, verdict)
	}
	failed := false
	for i, d := range r.single {
		alone := []record.Value{{Type: r.columns[i].Type}}
		if d.Decode(wire, alone) != nil {
			failed = true
		} else if err == nil && textOf(alone[0]) != textOf(r.values[i]) {
			t.Fatalf("%x: column %s is %s, but %s when it is read alone", wire, r.columns[i].Name, textOf(r.values[i]), textOf(alone[0]))
		}
	}
	if failed != (err != nil) && !strings.Contains(fmt.Sprint(err), "would exceed") { // that limit applies to all columns together
		t.Fatalf("%x: the verdict is %v, but the failure of a single column is %t", wire, err, failed)
	}
	r.checkRuns(t, wire, err == nil)
	return r.all.Decode(wire, r.values)
}

// checkRuns decodes a record between two empty ones in a Run. The verdict and the values must be those of Decode.
func (r *reader) checkRuns(t testing.TB, wire []byte, valid bool) {
	t.Helper()
	var want []string
	for i := 0; valid && i < len(r.values); i++ {
		want = append(want, textOf(r.values[i]))
	}
	for _, d := range []*protobuf.Decoder{r.check, r.all} {
		var run protobuf.Run
		cols := record.NewDelta(r.columns, 0).Cols
		if ok := run.Add(d, nil) && run.Add(d, wire) && run.Add(d, nil) && run.Convert(cols); ok != valid {
			t.Fatalf("%x: a run's verdict is %t, want %t", wire, ok, valid)
		}
		for i := 0; d == r.all && i < len(want); i++ {
			if got := textOf(cols[i].Value(1)); got != want[i] || cols[i].N != 3 {
				t.Fatalf("%x: column %s is %s, but %s in a run of %d", wire, r.columns[i].Name, want[i], got, cols[i].N)
			}
		}
	}
}

func textOf(v record.Value) string {
	if v.Null {
		return "NULL"
	}
	return string(record.AppendTextValue(nil, v))
}

func (r *reader) String() string {
	var texts []string
	for _, v := range r.values {
		texts = append(texts, textOf(v))
	}
	return strings.Join(texts, " | ")
}

// compare decodes a record, and compares it with what Google's library parses as a message of type c.
func (r *reader) compare(t *testing.T, wire []byte, c compiled) {
	t.Helper()
	parsed := dynamicpb.NewMessage(c.desc)
	if err := errors.Join(c.parse(wire, parsed), r.decode(t, wire)); err != nil {
		t.Fatal(err)
	}
	for i, column := range r.columns {
		if want := c.column(parsed, column); textOf(r.values[i]) != textOf(want) || r.values[i].Type != want.Type {
			t.Fatalf("column %s of type %s is\n%s\nwant\n%s", column.Name, column.TypeName(), textOf(r.values[i]), textOf(want))
		}
	}
}

func forSchemas(t *testing.T, test func(*testing.T, *schema)) {
	for seed := range uint64(testsize.Pick(60, 2000)) {
		s := newSchema(seed)
		if !t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { test(t, s) }) {
			t.Fatal(s)
		}
	}
}

func TestColumnsEqualGooglesLibrary(t *testing.T) { testColumns(t, compile) }

func testColumns(t *testing.T, compile func(testing.TB, string) compiled) {
	forSchemas(t, func(t *testing.T, s *schema) {
		c := compile(t, s.String())
		r := newReader(t, c.Columns(), c, c)
		encoder, err := protobuf.NewEncoder(r.columns, c.Message, nil)
		if err != nil {
			t.Fatal(err)
		}
		for range 10 {
			r.compare(t, s.message(t, c), c)
			// The encoder's message must have the same columns, also for Google's library.
			before := r.String()
			wire, err := encoder.Append(nil, r.values)
			if err != nil {
				t.Fatal(err)
			}
			if r.compare(t, wire, c); r.String() != before {
				t.Fatalf("the row\n%s\nwas encoded as\n%s", before, r)
			}
		}
	})
}

func TestColumnsAcrossVersions(t *testing.T) { testVersions(t, compile) }

// testVersions checks that the columns of each version read the plain records of all versions, as Google's library does.
func testVersions(t *testing.T, compile func(testing.TB, string) compiled) {
	forSchemas(t, func(t *testing.T, s *schema) {
		current := compile(t, s.String())
		columns, history := current.Columns(), []*protobuf.Message{current.Message}
		var records [][]byte
		for range 3 {
			records = append(records, s.message(t, current))
			s.evolve()
			s.evolve()
			next := compile(t, s.String())
			if err := protobuf.CheckChange(history, next.Message); err != nil {
				t.Fatal(err)
			}
			added, extended := next.Additions(current.Message, columns)
			for _, c := range extended {
				if at := columns.Index(c.Name); c.Declared.Extends(columns[at].Declared) {
					columns[at] = c
				} else {
					t.Fatalf("%s does not extend %s", c.TypeName(), columns[at].TypeName())
				}
			}
			columns, history, current = append(columns, added...), append(history, next.Message), next
			r := newReader(t, columns, current, current)
			for _, wire := range append(records, s.message(t, current)) {
				r.compare(t, wire, current)
			}
		}
	})
}

func proto3(t testing.TB, messages string) compiled {
	t.Helper()
	return compile(t, `syntax = "proto3";`+imports+messages)
}

func wireOf(t testing.TB, c compiled, text string) []byte {
	t.Helper()
	m := dynamicpb.NewMessage(c.desc)
	err := prototext.Unmarshal([]byte(text), m)
	wire, otherErr := proto.Marshal(m)
	if err = errors.Join(err, otherErr); err != nil {
		t.Fatal(err)
	}
	return wire
}

const trip = `message Trip {
  string id = 1; Money fare = 2; repeated string tags = 3; map<string, Money> extras = 4; Status status = 5;
  oneof event { Money paid = 6; google.protobuf.Empty started = 7; }
  google.protobuf.Timestamp at = 8; google.protobuf.Int32Value seats = 9; google.protobuf.Any detail = 10; Trip previous = 11; repeated Money tips = 12;
}
message Money { int64 cents = 1; string currency = 2; }
enum Status { UNKNOWN = 0; DONE = 1; }`

func TestDerivedColumns(t *testing.T) {
	var got []string
	c := proto3(t, trip)
	path, _ := c.Column("fare.cents")
	columns := append(c.Columns(), path)
	for _, column := range columns {
		got = append(got, column.Name+" "+column.TypeName())
	}
	const money = "struct<cents bigint,currency text>"
	want := "id text, fare " + money + ", tags text[], extras jsonb, status text, event text, paid " + money +
		", started jsonb, at timestamptz, seats bigint, detail jsonb, previous jsonb, tips " + money + "[], fare.cents bigint"
	if strings.Join(got, ", ") != want {
		t.Fatalf("got %s", strings.Join(got, ", "))
	}
	r := newReader(t, columns, c, c)
	err := r.decode(t, wireOf(t, c, `fare {} extras { key: "toll" value {} } started {} seats {} detail { type_url: "x/y" value: "ab" }`))
	want = ` | (0,"") | {} | {"toll": {"cents": 0, "currency": ""}} | UNKNOWN | started | NULL | {} | NULL | 0 | {"@type": "x/y", "value": "YWI="} | NULL | {} | 0`
	if err != nil || r.String() != want {
		t.Fatalf("got %s, %v", r, err)
	}
}

func TestRecordsOfAnotherVersion(t *testing.T) {
	declared := proto3(t, `message M { int64 n = 1; E e = 2; oneof event { string a = 3; } Inner inner = 4; string gone = 5; int32 moved = 6; } message Inner { string name = 1; } enum E { A = 0; }`)
	writer := proto3(t, `message M { int32 renamed = 1; E e = 2; oneof event { string a = 3; bool b = 7; } Inner inner = 4; int32 moved = 8; }
		message Inner { string title = 1; } enum E { A = 0; B = 1; }`)
	r := newReader(t, declared.Columns(), declared, writer)
	err := r.decode(t, wireOf(t, writer, `renamed: 5 e: B b: true inner { title: "x" } moved: 9`))
	if want := "5 | B | b | NULL | (x) |  | 9"; err != nil || r.String() != want {
		t.Fatalf("got %s, %v; want %s", r, err, want)
	}
}

func TestChangesThatWouldMisread(t *testing.T) {
	for versions, want := range map[string]string{
		"int64 a = 1; -> string a = 1;":                                   "M.a is of type int64",
		"int64 a = 1; -> int32 a = 1;":                                    "M.a is of type int64",
		"int64 a = 1; -> sint64 b = 1;":                                   "M.a is of type int64",
		"repeated int64 a = 1; -> int64 a = 1;":                           "M.a is of type repeated int64",
		"int64 a = 1; -> int64 a = 2;":                                    "M.a has number 1",
		"int64 a = 1; int64 b = 2; -> int64 a = 2; int64 b = 1;":          "M.a has number 1",
		"int64 a = 1; -> int64 c = 3; -> int64 b = 1;":                    "M.b reuses number 1 of the removed field a",
		"int64 a = 1; int64 b = 2; -> oneof o {int64 a=1; int64 b=2;}":    "M.a could be set together with b",
		"N n = 1; message N {bool x=1;} -> N n=1; message N {float x=1;}": "M.N.x is of type bool",
		"E e = 1; enum E {A=0; B=1;} -> E e = 1; enum E {A=0; B=2;}":      "M.e has the enum value B = 1",
		"int32 a = 1; -> int64 b = 1; -> oneof o {int64 b=1; M m=2;}":     "",
	} {
		var history []*protobuf.Message
		for body := range strings.SplitSeq(versions, "->") {
			history = append(history, proto3(t, "message M {"+body+"}").Message)
		}
		last := len(history) - 1
		if err := protobuf.CheckChange(history[:last], history[last]); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", versions, err, want)
		}
	}
}

func TestRowsThatCannotBeEncoded(t *testing.T) {
	c := proto3(t, trip)
	for _, test := range []struct{ columns, values, want string }{
		{"id", "NULL", "NULL cannot be stored"},
		{"paid started", "(1,EUR) {}", "can have one field"},
		{"event paid", "started (1,EUR)", "can have one field"},
		{"event paid", "paid NULL", "whose column is NULL"},
		{"event", "canceled", `has no field "canceled"`},
		{"status", "LOST", `has no value "LOST"`},
		{"seats", "3000000000", "out of range"},
		{"tags", "{a,NULL}", "cannot hold NULL"},
		{"fare fare.cents", "(1,EUR) 2", "another value for the same field"},
		{"extras", `{"toll":{"euros":1}}`, "does not match type map<string, Money>"},
	} {
		var columns record.Schema
		var row []record.Value
		for i, name := range strings.Fields(test.columns) {
			column, _ := c.Column(name)
			v := record.Value{Type: column.Type, Null: true}
			if text := strings.Fields(test.values)[i]; text != "NULL" {
				v, _ = column.Parse(text)
			}
			columns, row = append(columns, column), append(row, v)
		}
		encoder, err := protobuf.NewEncoder(columns, c.Message, nil)
		if err == nil {
			_, err = encoder.Append(nil, row)
		}
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s = %s: got %v, want %q", test.columns, test.values, err, test.want)
		}
	}
}

func TestLimits(t *testing.T) {
	c := proto3(t, trip)
	r := newReader(t, c.Columns(), c, c)
	var deep []byte
	for range 101 {
		deep = protowire.AppendBytes([]byte{11<<3 | 2}, deep)
	}
	emptyTrips := protowire.AppendBytes([]byte{11<<3 | 2}, bytes.Repeat([]byte{12<<3 | 2, 0}, 4<<20))
	for want, wire := range map[string][]byte{"nesting": deep, "would exceed": emptyTrips, "limit of an array": bytes.Repeat([]byte{3<<3 | 2, 0}, record.MaxArray+1)} {
		if err := r.decode(t, wire); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

const fullTrip = `id: "t1" fare { cents: 1250 currency: "EUR" } tags: "airport" tags: "night" extras { key: "toll" value { cents: 300 } } status: DONE paid { cents: 1 }
	at { seconds: 1700000000 } seats { value: 2 } previous { id: "t0" } tips { cents: 100 }`

func TestDecodingDoesNotAllocate(t *testing.T) {
	c := proto3(t, trip)
	r, wire := newReader(t, c.Columns(), c, c), wireOf(t, c, fullTrip)
	for _, decoder := range []*protobuf.Decoder{r.all, r.check} {
		var err error
		if n := testing.AllocsPerRun(100, func() { err = decoder.Decode(wire, r.values) }); n > 0 || err != nil {
			t.Errorf("%v allocations for a record; error %v", n, err)
		}
	}
}

// FuzzDecode checks that the verdict does not depend on the wanted columns, and that the values of a valid record are well formed.
func FuzzDecode(f *testing.F) {
	type target struct {
		*reader
		compiled
	}
	var targets []target
	for seed := range uint64(6) {
		s := newSchema(seed)
		c := compile(f, s.String())
		targets = append(targets, target{newReader(f, c.Columns(), c, c), c})
		f.Add(uint8(seed), s.message(f, c))
	}
	f.Fuzz(func(t *testing.T, which uint8, wire []byte) {
		r := targets[int(which)%len(targets)]
		if r.decode(t, wire) != nil {
			return
		}
		for i, v := range r.values {
			// A value is well formed if its text can be read again.
			if _, err := r.columns[i].Parse(textOf(v)); err != nil && !v.Null {
				t.Fatalf("column %s is %s: %v", r.columns[i].Name, textOf(v), err)
			}
		}
	})
}

// FuzzScan compares the verdict and the values of any bytes with those of Google's library, for the fields that have fast paths.
func FuzzScan(f *testing.F) {
	c := proto3(f, `message M { int64 n = 1; string s = 2; google.protobuf.Timestamp at = 3; double x = 4; float y = 5; sint32 z = 6; repeated int64 r = 7;
		oneof o { int64 a = 8; string b = 9; } int64 far = 16; }`)
	r := newReader(f, c.Columns(), c, c)
	f.Add(wireOf(f, c, `n: 300000 s: "text" at { seconds: 1700000000 nanos: 5000 } x: 1.5 y: 2 z: -7 r: [1, 200] a: -1 far: 1`))
	f.Fuzz(func(t *testing.T, wire []byte) {
		ours, theirs := r.decode(t, wire), proto.Unmarshal(wire, dynamicpb.NewMessage(c.desc))
		switch {
		case ours == nil && theirs == nil:
			r.compare(t, wire, c)
		case ours == nil && !strings.Contains(theirs.Error(), "UTF-8"): // we do not validate a string that a later one replaces
			t.Fatalf("Google's library rejects the record: %v", theirs)
		case theirs == nil && strings.Contains(ours.Error(), "malformed"):
			t.Fatalf("Google's library accepts the record: %v", ours)
		}
	})
}

// These values are those of 0.5.0.
func TestLegacyRecordsKeepTheirValues(t *testing.T) {
	c := compile(t, `syntax = "proto2";`+imports+`message M { optional int32 n = 1 [default = 5]; optional M inner = 2; repeated int64 list = 3; optional google.protobuf.Any any = 4; }`)
	columns := []protobuf.Column{{Field: record.Field{Name: "n", Type: record.BigInt}}, {Field: record.Field{Name: "inner", Type: record.JSONB}},
		{Field: record.Field{Name: "list", Type: record.JSONB}}, {Field: record.Field{Name: "any", Type: record.JSONB}}}
	r := &reader{values: make([]record.Value, len(columns))}
	for i := range columns {
		columns[i].At, columns[i].Wanted, r.values[i].Type = i, true, columns[i].Type
	}
	d, err := protobuf.NewLegacyDecoder(columns, c.Message, nil)
	if err == nil {
		err = d.Decode(wireOf(t, c, "inner { list: 1 } list: 2"), r.values)
	}
	if want := `NULL | {"list": ["1"]} | ["2"] | NULL`; err != nil || r.String() != want {
		t.Fatalf("got %s, %v; want %s", r, err, want)
	}
	if d.Decode(wireOf(t, c, `any { type_url: "x/y" }`), r.values) == nil {
		t.Error("an Any of an unknown type was a dead letter, and must stay one")
	}
}
