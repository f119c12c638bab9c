package chart

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/geometry"
)

var types = map[string]record.Type{
	"time": record.TimestampTZ, "date": record.Date, "int": record.BigInt, "float": record.Double, "text": record.Text, "geometry": record.Geometry,
}

// build returns a builder with rows. columns is a list such as "at:time n:int".
func build(kind, columns string, rows ...[]any) *Builder {
	var schema record.Schema
	for column := range strings.FieldsSeq(columns) {
		name, typ, _ := strings.Cut(column, ":")
		schema = append(schema, record.Field{Name: name, Type: types[typ]})
	}
	d := record.NewDelta(schema, 0)
	for _, row := range rows {
		for i, v := range row {
			switch c := &d.Cols[i]; v := v.(type) {
			case nil:
				c.AppendNull()
			case int:
				c.AppendInt(int64(v))
			case float64:
				c.AppendFloat(v)
			case string:
				c.AppendString(v)
			}
		}
		d.N++
	}
	b := NewBuilder(kind, schema)
	b.Add(d)
	return b
}

func TestCharts(t *testing.T) {
	shape := func(text string) string {
		g, err := geometry.AppendFromText(nil, text)
		if err != nil {
			t.Fatal(err)
		}
		return string(g)
	}
	for _, c := range []struct {
		b    *Builder
		want string
	}{
		{build("", "at:time k:text n:int", []any{2_000_000, "b", 1}, []any{1_500_000, "a", nil}, []any{2_000_000, "a", 3}, []any{nil, "a", 4}),
			`"notes":["Rows without a finite value in at are not shown: 1."],"axis":{"name":"at","kind":"instant"},"x":[1.5,2],"series":[{"name":"a","values":[null,3]},{"name":"b","values":[false,1]}]`},
		{build("", "day:date sensor_id:int v:float", []any{1, 7, math.Inf(1)}, []any{record.Infinity, 7, 1.0}), `"x":[86400],"series":[{"name":"7","values":[null]}]`},
		{build("", "k:text n:int", []any{"a", -1}, []any{nil, 2}), `{"type":"bar","labels":["a","NULL"],"series":[{"name":"n","values":[-1,2]}]}`},
		{build("", "hour:int n:int", []any{1, 5}, []any{2, 6}), `{"type":"bar","labels":["1","2"]`},
		{build(Line, "year:int n:int", []any{2025, 5}), `"x":[2025],"series":[{"name":"n","values":[5]}]`},
		{build("", "n:int", []any{math.MaxInt64}), `{"type":"number","columns":[{"name":"n","kind":"number"}],"rows":[["9223372036854775807"]]}`},
		{build(Number, "n:int", []any{1}, []any{2}), `Only the first row is shown.`},
		{build("", "p99_lat:float", []any{1.0}), `"type":"number"`},
		{build("", "a:text b:text", []any{"x", nil}), `"rows":[["x",null]]`},
		{build("", "lat:float lng:float k:text", []any{1.0, 2.0, "a"}, []any{91.0, 0.0, "b"}), `not shown: 1."],"labels":["a"],"lon":[2],"lat":[1]`},
		{build("", "g:geometry", []any{shape("POINT(13.4 52.5)")}, []any{nil}, []any{shape("LINESTRING(0 0, 1 1)")}), `not shown: 2."],"lon":[13.4],"lat":[52.5]`},
		{build(Table, "g:geometry", []any{shape("POINT(1 2)")}), `"rows":[["POINT(1 2)"]]`},
		{build(Map, "n:int"), `"error":"A map needs`},
		{build(Line, "k:text n:int"), `"error":"A line chart needs`},
		{build(Bar, "k:text"), `"error":"A bar chart needs`},
	} {
		if got, err := c.b.Render(); err != nil || !strings.Contains(string(got), c.want) {
			t.Errorf("%v: got %s (%v), want %s", c.b.columns, got, err, c.want)
		}
	}
	if got := build("", "day:date region:text total_amount:int").Title(); got != "Total amount by day and region" {
		t.Errorf("title %q", got)
	}
}

// TestLineKeepsEveryRow compares the points of line charts with their rows, which include duplicate times.
func TestLineKeepsEveryRow(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var rows [][]any
		want, got := map[string]int{}, map[string]int{}
		for range 1 + random.IntN(200) {
			at, name, value := random.IntN(10), fmt.Sprint("s", random.IntN(maxSeries)), random.IntN(5)
			rows = append(rows, []any{at * 1e6, name, value})
			want[fmt.Sprintln(at, name, value)]++
		}
		c := build(Line, "at:time k:text n:int", rows...).Build()
		for _, s := range c.Series {
			for i, v := range s.Values {
				if v != absent {
					got[fmt.Sprintln(c.X[i], s.Name, v)]++
				}
				if i > 0 && c.X[i] < c.X[i-1] {
					t.Fatalf("seed %d: the positions are not ascending: %v", seed, c.X)
				}
			}
		}
		if !maps.Equal(got, want) || c.Notes != nil {
			t.Fatalf("seed %d: got %v with notes %v, want %v", seed, got, c.Notes, want)
		}
	}
}

func TestLimitsAreReported(t *testing.T) {
	var rows [][]any
	for i := range MaxRows + 1 {
		rows = append(rows, []any{i, fmt.Sprint("s", i%30), i % 30})
	}
	for kind, want := range map[string]string{
		Line:  "[Only the first 10,000 rows are shown. Only the 24 largest of 30 series are shown.]",
		Bar:   "[Only the first 50 rows are shown.]",
		Table: "[Only the first 200 rows are shown.]",
	} {
		c := build(kind, "at:time k:text n:int", rows...).Build()
		if got := fmt.Sprint(c.Notes); got != want {
			t.Errorf("%s: got %s, want %s", kind, got, want)
		}
		if text, _ := json.Marshal(c.Series); kind == Line && (strings.Contains(string(text), `"s5"`) || !strings.Contains(string(text), `"s6"`)) {
			t.Error("the chart does not have the largest series")
		}
	}
}
