package formats

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/jsonscan"
)

// shapeColumns have the types that readSlots treats specially, some others, and two names that differ only in case.
func shapeColumns() []declared {
	return []declared{
		{Field: record.Field{Name: "n", Type: record.BigInt}, need: needValue}, {Field: record.Field{Name: "s", Type: record.Text}, need: needValue}, {Field: record.Field{Name: "at", Type: record.TimestampTZ}, need: needValue},
		{Field: record.Field{Name: "local", Type: record.Timestamp}, need: needValue}, {Field: record.Field{Name: "x", Type: record.Double}, need: needValue}, {Field: record.Field{Name: "doc", Type: record.JSONB}, need: needValue},
		{Field: record.Field{Name: "filled", Type: record.BigInt}, need: needValue, fill: &record.Value{Type: record.BigInt, Int: 7}}, {Field: record.Field{Name: "unused", Type: record.BigInt}},
		{Field: record.Field{Name: "twin", Type: record.Text}, need: needValue}, {Field: record.Field{Name: "Twin", Type: record.Text}, need: needValue},
		{Field: record.Field{Name: "a_name_that_is_longer_than_one_vector", Type: record.BigInt}, need: needValue},
	}
}

// shapeOracle reads records with a shape, and compares the result with that of the Splitter and the general conversions.
type shapeOracle struct {
	fast, plain *jsonFormat
	check       func([]byte) error
	matched     int
}

func newShapeOracle(r *record.Reading) *shapeOracle {
	return &shapeOracle{fast: newJSONFormat(shapeColumns(), r), plain: newJSONFormat(shapeColumns(), r), check: NewJSONChecker()}
}

// read checks one record. following is what comes after it in memory, which must not matter.
func (o *shapeOracle) read(t *testing.T, object, following []byte) {
	t.Helper()
	object = slices.Concat(object, following)[:len(object):len(object)]
	shape := &o.fast.shape
	shape.pause, shape.debt = 0, 0
	if shape.first != nil {
		ok := shape.walk(object, false)
		slots := slices.Clone(shape.slots[:len(o.fast.cols)])
		if canWalkVector(object) && (shape.walk(object, true) != ok || ok && !slices.Equal(slots, shape.slots[:len(slots)])) {
			t.Fatalf("%q: the plain walk gives %v, %v; the vector walk gives %v", object, ok, slots, shape.slots)
		}
		if ok {
			o.matched++
		}
	}
	got, want := make([]record.Value, len(o.fast.cols)), make([]record.Value, len(o.fast.cols))
	gotErr := o.fast.read(object, got)
	tokens, wantErr := o.plain.members.Split(object)
	if gotErr == nil && !jsonscan.IsValid(object, false) {
		t.Fatalf("%q: accepted, but jsontext rejects it", object)
	}
	for k := 0; k < len(want) && wantErr == nil; k++ {
		wantErr = o.plain.readToken(tokens[k], &o.plain.cols[k], &want[k])
	}
	if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) || wantErr == nil && fmt.Sprint(dump(got)) != fmt.Sprint(dump(want)) {
		t.Fatalf("%q: got %v, %v; want %v, %v", object, dump(got), gotErr, dump(want), wantErr)
	}
	if got, want := o.check(object), jsonscan.CheckObject(object); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%q: the checker returns %v instead of %v", object, got, want)
	}
}

func dump(values []record.Value) (out []string) {
	for _, v := range values {
		out = append(out, fmt.Sprintf("%v %d %x %q", v.Null, v.Int, math.Float64bits(v.Float), v.Bytes))
	}
	return out
}

var (
	shapeNames = []string{"n", "s", "at", "local", "x", "doc", "filled", "unused", "twin", "Twin", "TWIN", "N", "S", `\u006e`, "other", "",
		"a_name_that_is_longer_than_one_vector", "a_name_that_is_longer_than_one_vectos", strings.Repeat("w", 60), strings.Repeat("w", 61)}
	shapeOddValues = []string{"null", "true", "false", "falsy", "nulll", "1.", "1..2", "0.25", "01.5", "1.5e1", "1234567890123456.5", "123456789012345.5", "-5", "0", "00", "01", "-0", "1.5", "1e3", "1E400", "12345678901234567", "9223372036854775808", `""`,
		`"12"`, `"a\"b"`, `"\u0000"`, `"\ud83d\ude00"`, `"größer"`, "\"\xff\"", "\"\x1f\"", "\"\x7f\"", `[1,{"n":2}]`, `{}`, `"infinity"`,
		`"2024-02-30T00:00:00Z"`, `"2024-02-29T23:59:60Z"`, `"2024-02-29T23:59:59.1234567Z"`, `"2024-02-29T23:59:59."`, "20240229"}
)

// shapeValue returns a value that usually fits the named column.
func shapeValue(random *rand.Rand, name string) string {
	integer := strconv.FormatInt(random.Int64N(int64(math.Pow10(1+random.IntN(18)))), 10)
	switch {
	case random.IntN(12) == 0:
		return shapeOddValues[random.IntN(len(shapeOddValues))]
	case (name == "at" || name == "local") && random.IntN(3) > 0:
		at := time.Unix(1709251000+random.Int64N(300), random.Int64N(1e9)).UTC()
		return at.Format([]string{`"2006-01-02T15:04:05Z"`, `"2006-01-02 15:04:05.000"`, `"2006-01-02T15:04:05.999999+02:00"`}[random.IntN(3)])
	case strings.EqualFold(name, "s") || strings.EqualFold(name, "twin") || name == "other":
		return `"` + strings.Repeat("z", random.IntN(100)) + `"`
	}
	if name == "x" {
		return integer[:1+len(integer)/2] + "." + integer[len(integer)/2:]
	}
	return integer
}

// TestJSONShape reads series of similar records, some of them damaged.
func TestJSONShape(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	const damage = "\"\\{}[],:019.e- \n\x00\xff"
	matched, total := 0, 0
	for series := range 300 {
		o := newShapeOracle([]*record.Reading{nil, {}, {Unit: record.Milliseconds}}[series%3])
		names := make([]string, 1+random.IntN(6))
		for i := range names {
			names[i] = shapeNames[random.IntN(len(shapeNames))]
		}
		for range 100 {
			var members []string
			space := []string{"", "", "", " "}[(series+random.IntN(20)/19)%4]
			for _, name := range names {
				if random.IntN(10) > 0 {
					members = append(members, `"`+name+`":`+space+shapeValue(random, name))
				}
			}
			whole := []byte("{" + space + strings.Join(members, ","+space) + space + "}" + space)
			record, following := whole, []byte(`"},"n":1234"}`)[random.IntN(10):]
			switch at := random.IntN(len(whole)); random.IntN(16) {
			case 0:
				record, following = whole[:at], whole[at:]
			case 1:
				record = slices.Insert(whole, at+1, damage[random.IntN(len(damage))])
			case 2:
				record = slices.Delete(whole, at, at+1)
			case 3:
				whole[at] = damage[random.IntN(len(damage))]
			}
			o.read(t, record, following)
			total++
		}
		matched += o.matched
	}
	if matched < total/3 {
		t.Fatalf("only %d of %d records followed their shape", matched, total)
	}
}

// FuzzJSONShape learns two records and then reads a third.
func FuzzJSONShape(f *testing.F) {
	f.Add([]byte(`{"n":1,"s":"a","at":"2024-02-29T23:59:59Z"}`), []byte(`{"s":"b", "N":2}`), []byte(`{"n":1234567890123456,"s":"b", "N":2}`))
	f.Add([]byte(`{"x":1.5,"at":1709251000}`), []byte(`{"x":2,"x":3,"doc":[]} `), []byte(`{"x":2,"x":0.25,"at":1709251000123}`))
	f.Fuzz(func(t *testing.T, a, b, c []byte) {
		o := newShapeOracle(&record.Reading{})
		for _, record := range [][]byte{a, b, c, a, b, c} {
			o.read(t, record, b)
		}
	})
}

// TestJSONShapeBounds checks that records without a common shape neither grow the graph without bound nor keep it from recovering.
func TestJSONShapeBounds(t *testing.T) {
	var shape jsonShape
	var names jsonscan.Splitter
	for i := range 3 * shapePause {
		if shape.match(fmt.Appendf(nil, `{"a%d":1,"b%[1]d":2}`, i), &names); shape.edges > maxEdges || len(shape.after) > maxEdges {
			t.Fatalf("the shape has %d edges at %d places", shape.edges, len(shape.after))
		}
	}
	for range shapePause + maxDebt {
		shape.match([]byte(`{"steady":1}`), &names)
	}
	if !shape.match([]byte(`{"steady":2}`), &names) {
		t.Fatal("the shape has not learned the records that followed")
	}
}

// TestMalformedRecordLeavesNothing checks that a member of a malformed record, named in another case, does not appear in the next record.
func TestMalformedRecordLeavesNothing(t *testing.T) {
	f := newJSONFormat([]declared{{Field: record.Field{Name: "s", Type: record.Text}, need: needValue}}, &record.Reading{})
	values := make([]record.Value, 1)
	if f.read([]byte(`{"S":"stale",`), values) == nil {
		t.Fatal("a truncated record was accepted")
	}
	if err := f.read([]byte(`{"other":1}`), values); err != nil || !values[0].Null {
		t.Fatalf("got %q, %v; want NULL", values[0].Bytes, err)
	}
}
