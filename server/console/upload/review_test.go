package upload

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/sql/fileload"
	"github.com/millrace/millrace/sql/syntax"
)

// emptyNode has no streams.
type emptyNode struct{}

func (emptyNode) Destination(_ context.Context, name string) (Destination, error) {
	return Destination{SQL: syntax.NameText(name)}, nil
}
func (emptyNode) ReserveMemory(context.Context) (int64, func(), error) {
	return 16 << 20, func() {}, nil
}

func review(t *testing.T, content string, correct func(*Draft)) *Review {
	t.Helper()
	s := newStore(t)
	s.Room = func() int64 { return MaxBytes }
	f := add(t, s, 0, content)
	f.Check(t.Context(), emptyNode{}, Draft{Stream: "s"})
	if correct != nil {
		d := f.Review.Draft
		correct(&d)
		f.Check(t.Context(), emptyNode{}, d)
	}
	return f.Review
}

const orders = "id,zip,at,shipped,amount\n1,01234,2025-03-01 10:00,2025-03-09 10:00,1.5\n2,x,2025-03-01 10:01,2025-03-04 10:00,2\n"

func TestCorrections(t *testing.T) {
	for name, c := range map[string]struct {
		correct func(*Draft)
		want    string // in the error, the examples or the statements
		invalid int
	}{
		"rename":         {func(d *Draft) { d.Columns[2].Name = `a"t` }, `WATERMARK FOR "a""t" AS "a""t" - INTERVAL '1 minute'`, 0},
		"swap names":     {func(d *Draft) { d.Columns[0].Name, d.Columns[1].Name = "zip", "id" }, "(zip BIGINT, id TEXT,", 0},
		"omit":           {func(d *Draft) { d.Columns[1].Omitted, d.Columns[2].Omitted = true, true }, "(id BIGINT, shipped TIMESTAMP, amount NUMERIC)\n", 0},
		"event time":     {func(d *Draft) { d.EventTime = 3 }, "WATERMARK FOR shipped AS shipped - INTERVAL '6 days'", 0},
		"unfitting type": {func(d *Draft) { d.Columns[1].Type = "BIGINT" }, "line 3: ", 1},
		"unknown type":   {func(d *Draft) { d.Columns[1].Type = "TEXT); DROP TABLE t; --" }, "cannot have the type", 0},
		"duplicate name": {func(d *Draft) { d.Columns[1].Name = "id" }, `two columns are named "id"`, 0},
		"long name":      {func(d *Draft) { d.Columns[1].Name = strings.Repeat("n", 64) }, "longer than 63 bytes", 0},
		"no stream name": {func(d *Draft) { d.Stream = "" }, "a stream needs a name", 0},
		"new settings":   {func(d *Draft) { d.Columns[0].Name, d.Settings.Null = "kept", "x" }, "(kept BIGINT, zip TEXT,", 0},
	} {
		r := review(t, orders, c.correct)
		if got := fmt.Sprintln(r.Err, r.Examples, strings.Join(r.Statements, "\n")); !strings.Contains(got, c.want) || r.Invalid != c.invalid {
			t.Errorf("%s: %d invalid rows, and %s", name, r.Invalid, got)
		}
	}
}

// Without corrections, the console creates the same stream as millrace send.
func TestSameStatementAsSend(t *testing.T) {
	future := time.Now().AddDate(0, 1, 0).Add(time.Hour).Format(time.RFC3339)
	for _, content := range []string{orders, "time;v\n31.12.2025 10:00;1,5\n01.02.2025 09:00;2\n", `{"ts":"` + future + `","tags":["a"]}`} {
		table, err := fileload.Infer(t.Context(), []fileload.File{fileload.Section("a.csv", strings.NewReader(content), int64(len(content)))}, fileload.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if r := review(t, content, nil); r.Err != nil || r.Statements[0] != table.Statement("s") {
			t.Errorf("got %q, %v; want %q", r.Statements, r.Err, table.Statement("s"))
		}
	}
}

func TestSuggestedQuery(t *testing.T) {
	rows := func(header string, n int, row func(i int) string) string {
		lines := []string{header}
		for i := range n {
			lines = append(lines, row(i))
		}
		return strings.Join(lines, "\n")
	}
	start := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	for want, content := range map[string]string{
		"SELECT date_trunc('day', at)::DATE AS at, region, sum(amount) AS amount FROM s GROUP BY 1, 2 ORDER BY 1, 2": rows("order_id,at,region,price,amount", 2000, func(i int) string {
			return fmt.Sprintf("%d,%s,r%d,3,%d", i, start.Add(time.Duration(i)*time.Hour).Format(time.RFC3339), i%3, i)
		}),
		"SELECT date_trunc('week', sold)::DATE AS sold, avg(celsius)::DOUBLE PRECISION AS mean_celsius FROM s GROUP BY 1 ORDER BY 1": rows("sold,celsius", 1000, func(i int) string {
			return start.AddDate(0, 0, i).Format(time.DateOnly) + ",1.5"
		}),
		`SELECT "user", count(*) AS records FROM s GROUP BY 1 ORDER BY 2 DESC NULLS LAST LIMIT 20`: rows("id,note,user", 100, func(i int) string {
			return fmt.Sprintf("%d,n%d,u%d", i, i, i%10)
		}),
		"SELECT sum(total) AS total FROM s": "id,total\n1,2\n",
	} {
		if r := review(t, content, nil); strings.ReplaceAll(r.Query, "\n", " ") != want {
			t.Errorf("got %q, %v; want %q", r.Query, r.Err, want)
		}
	}
}
