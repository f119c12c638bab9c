package examples

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/examples"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// run is an example whose data has ended, and whose node is still running.
type run struct {
	*process.Demo
	t       *testing.T
	end     time.Time           // of the data
	records map[string][][]byte // by relation, in the order in which they were sent
}

// start runs an example with live data of a duration, and generates the same records again.
func start(t *testing.T, name, duration string) *run {
	t.Helper()
	seed := systems.Seed(t)
	r := &run{Demo: process.StartDemo(t, name, "--keep", "--duration", duration, "--seed", fmt.Sprint(seed)), t: t, records: map[string][][]byte{}}
	r.end = r.parseTime(r.Await(`\nsent .* to (\S+)\n`))
	total := 0
	for at, records := range examples.Find(name).Generate(seed, r.parseTime(r.Await(`\nsent .* from (\S+) `))) {
		if at.After(r.end) {
			break
		}
		for _, record := range records {
			r.records[record.Relation] = append(r.records[record.Relation], record.Value)
		}
		total += len(records)
	}
	if sent := r.Await(`\nsent (\d+) records`); sent != fmt.Sprint(total) {
		t.Fatalf("the demo sent %s records, but the same seed gives %d", sent, total)
	}
	return r
}

func (r *run) parseTime(text string) time.Time {
	r.t.Helper()
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		r.t.Fatal(err)
	}
	return at
}

// decode returns the JSON records of a relation.
func decode[T any](r *run, relation string) []T {
	r.t.Helper()
	out := make([]T, len(r.records[relation]))
	for i, value := range r.records[relation] {
		if err := json.Unmarshal(value, &out[i]); err != nil {
			r.t.Fatal(err)
		}
	}
	return out
}

// row holds strings, booleans, numbers, times, values of type about, and nil for NULL. Its identifying columns come first.
type row []any

// about matches any number between two bounds.
type about struct{ low, high float64 }

// query runs a statement through POST /sql. It returns the rows and the time of the tick that it read.
func (r *run) query(statement string, params ...any) ([]row, time.Time) {
	r.t.Helper()
	body, err := json.Marshal(map[string]any{"query": statement, "params": params})
	if err != nil {
		r.t.Fatal(err)
	}
	response, err := http.Post(r.HTTP()+"/sql", "application/json", bytes.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	defer response.Body.Close()
	var result struct {
		Columns []struct{ Name, Type string }
		Rows    []map[string]any
		Tick    int64
	}
	if body, err = io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK || json.Unmarshal(body, &result) != nil {
		r.t.Fatalf("%s: %s %v", statement, body, err)
	}
	rows := make([]row, len(result.Rows))
	for i, named := range result.Rows {
		for _, c := range result.Columns {
			value := named[c.Name]
			if text, ok := value.(string); ok && strings.HasPrefix(c.Type, "timestamp") {
				value = r.parseTime(text)
			}
			rows[i] = append(rows[i], value)
		}
	}
	return rows, time.UnixMicro(result.Tick)
}

// expect waits until a query returns the given rows in any order. There must be some.
func (r *run) expect(want []row, query string, params ...any) {
	r.t.Helper()
	r.expectAt(func(time.Time) []row { return want }, query, params...)
}

// expectAt is expect for rows that depend on now().
func (r *run) expectAt(rowsAt func(now time.Time) []row, query string, params ...any) {
	r.t.Helper()
	process.Eventually(r.t, func() error {
		got, now := r.query(query, params...)
		want := rowsAt(now)
		if len(want) == 0 {
			r.t.Fatalf("%s: the data has no case for this query", query)
		}
		got, want = normalized(got), normalized(want)
		for i := range min(len(got), len(want)) {
			if !slices.EqualFunc(got[i], want[i], matches) {
				return fmt.Errorf("%s: row %d of %d is %v, want %v of %d", query, i, len(got), got[i], want[i], len(want))
			}
		}
		if len(got) != len(want) {
			return fmt.Errorf("%s: %d rows, want %d", query, len(got), len(want))
		}
		return nil
	})
}

// normalized returns sorted copies of rows, with all numbers as float64 and all times as text.
func normalized(rows []row) []row {
	out := make([]row, len(rows))
	for i := range rows {
		for _, value := range rows[i] {
			switch v := value.(type) {
			case int:
				value = float64(v)
			case time.Time:
				value = v.UTC().Format(time.RFC3339Nano)
			}
			out[i] = append(out[i], value)
		}
	}
	slices.SortFunc(out, func(a, b row) int { return strings.Compare(fmt.Sprintln(a...), fmt.Sprintln(b...)) })
	return out
}

func matches(got, want any) bool {
	x, isNumber := got.(float64)
	switch want := want.(type) {
	case about:
		return isNumber && want.low <= x && x <= want.high
	case float64:
		return isNumber && math.Abs(x-want) <= 1e-8*max(1, math.Abs(want))
	}
	return got == want
}

// expectHealthy checks that no view has failed, has had errors or keeps unbounded state, and that the streams have no dead letters.
func (r *run) expectHealthy() {
	r.t.Helper()
	for _, show := range []string{"SHOW VIEWS", "SHOW ALERTS"} {
		names, _ := r.query(show)
		for _, view := range names {
			if plan, _ := r.query(fmt.Sprint("EXPLAIN ", view[0])); strings.Contains(fmt.Sprint(plan), "state: unbounded") && view[0] != "cluster" {
				r.t.Errorf("%s keeps unbounded state: %v", view[0], plan)
			}
		}
	}
	views, _ := r.query("SHOW VIEWS")
	for _, view := range views {
		if state, errors := view[1], view[6]; state != "live" || errors != 0.0 {
			r.t.Errorf("SHOW VIEWS: %v", view)
		}
	}
	for relation := range r.records {
		r.expect([]row{{0}}, "SELECT count(*) FROM dead_letters('"+relation+"')")
	}
}

// readmeStatement returns the statement with which an example's README invites the reader to experiment.
func readmeStatement(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../examples/" + name + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile("```text\n([A-Z][^`]*);\n```").FindSubmatch(text)
	if match == nil {
		t.Fatalf("the README of %s has no statement", name)
	}
	return string(match[1])
}

// groupBy returns the items of each key, in their order.
func groupBy[T any, K comparable](items []T, key func(T) K) map[K][]T {
	groups := map[K][]T{}
	for _, item := range items {
		groups[key(item)] = append(groups[key(item)], item)
	}
	return groups
}

func filter[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !keep(item) })
}

// metres returns the great-circle distance, from the chord between two points of the unit sphere.
func metres(lon1, lat1, lon2, lat2 float64) float64 {
	point := func(lon, lat float64) (x, y, z float64) {
		lon, lat = lon*math.Pi/180, lat*math.Pi/180
		return math.Cos(lat) * math.Cos(lon), math.Cos(lat) * math.Sin(lon), math.Sin(lat)
	}
	x1, y1, z1 := point(lon1, lat1)
	x2, y2, z2 := point(lon2, lat2)
	return 2 * 6371008.8 * math.Asin(math.Hypot(math.Hypot(x1-x2, y1-y2), z1-z2)/2)
}
