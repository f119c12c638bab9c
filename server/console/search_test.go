package console

import (
	"context"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/sql/syntax"
)

var noon = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)

const noonHour = "from=2026-01-31T12:00:00Z&to=2026-01-31T13:00:00Z"

// searchNode answers the statements of the search page.
type searchNode struct {
	*fakeNode
	bars [][2]int64 // the result of the histogram's statement
	err  error      // the result of all statements, if set
}

func newSearchNode(bars ...[2]int64) *searchNode {
	text := func(name string) *millracev1.Column { return &millracev1.Column{Name: name, Type: "text"} }
	number := &millracev1.Column{Name: "n", Type: "bigint"}
	return &searchNode{bars: bars, fakeNode: &fakeNode{figures: Figures{Streams: []Stream{
		{Name: "logs", Def: &streamv1.Stream{Columns: []*millracev1.Column{number, text(`the "host`), text("message")}, WatermarkColumn: "seen"}},
		{Name: "numbers", Def: &streamv1.Stream{Columns: []*millracev1.Column{number}}},
		{Name: "notes", Table: true, Def: &streamv1.Stream{Columns: []*millracev1.Column{text("body")}}},
	}}}}
}

func (n *searchNode) Begin(context.Context) (Session, error) { return searchSession{node: n}, nil }

type searchSession struct {
	Session
	node *searchNode
}

func (searchSession) Close() {}

func (s searchSession) Execute(ctx context.Context, st syntax.Statement, out pgwire.Output) (string, error) {
	if strings.HasPrefix(st.Text(), "SELECT _partition") {
		return (&fakeSession{node: s.node.fakeNode}).Execute(ctx, st, out)
	}
	if strings.HasPrefix(st.Text(), "SELECT _time") { // all records have an event time
		return "SELECT", s.node.err
	}
	s.node.ran = append(s.node.ran, st.Text())
	if s.node.err != nil {
		return "", s.node.err
	}
	d := &record.Delta{N: len(s.node.bars), Cols: []record.Column{record.NewColumn(record.TimestampTZ, 0), record.NewColumn(record.BigInt, 0)}}
	for _, bar := range s.node.bars {
		d.Cols[0].AppendInt(bar[0])
		d.Cols[1].AppendInt(bar[1])
	}
	return "SELECT", out.Rows(d)
}

// get requests a page, checks its status, and returns its markup.
func (n *searchNode) get(t *testing.T, path string, status int) string {
	t.Helper()
	w := httptest.NewRecorder()
	New(Config{Serving: t.Context()}, n, slog.New(slog.DiscardHandler)).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+path, nil))
	if w.Code != status {
		t.Errorf("%s has the status %d, want %d", path, w.Code, status)
	}
	return w.Body.String()
}

func TestSearchStatements(t *testing.T) {
	n := newSearchNode([2]int64{noon.UnixMicro(), 7}, [2]int64{noon.Add(30 * time.Minute).UnixMicro(), searchRows})
	page := n.get(t, "/streams/logs/search?"+noonHour+"&words="+url.QueryEscape("<b>it's\x00'); --\xff"), http.StatusOK)
	const rest = ` AND seen < '2026-01-31 13:00:00+00:00' AND (to_tsvector('simple', message) @@ websearch_to_tsquery('simple', '<b>it''s ''); --'))`
	want := []string{
		`SELECT date_bin('30 seconds', seen, '1970-01-01 00:00:00+00:00') AS time, count(*) AS records FROM logs WHERE seen >= '2026-01-31 12:00:00+00:00'` + rest + ` GROUP BY 1 ORDER BY 1`,
		`SELECT _partition, _offset, _time, * FROM logs WHERE seen >= '2026-01-31 12:30:00+00:00'` + rest + ` ORDER BY seen DESC, _partition, _offset DESC LIMIT 50`,
	}
	if got := n.took(); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	has(t, html.UnescapeString(page), "57 records from", "30 seconds per bar", "from=2026-01-31T12%3A30%3A00Z&to=2026-01-31T12%3A30%3A30Z", `=1+<b>"x"</b>`)
	if strings.Contains(page, "<b>") {
		t.Error("the words or a record became markup")
	}

	n.get(t, "/streams/logs/search?words=a&column=", http.StatusOK)
	has(t, n.took()[0], `(to_tsvector('simple', "the ""host") @@ websearch_to_tsquery('simple', 'a') OR to_tsvector('simple', message) @@`)
}

func TestSearchWithoutResults(t *testing.T) {
	n := newSearchNode()
	for _, c := range []struct {
		path, shows        string
		status, statements int
	}{
		{"logs/search?words=a", "Search all time", http.StatusOK, 1},
		{"logs/search?words=a&range=all", "No records match.", http.StatusOK, 1},
		{"numbers/search?words=a", "no text column", http.StatusOK, 1},
		{"logs/search?column=n", "not a valid text column", http.StatusOK, 0},
		{"logs/search?range=soon", "Invalid time range", http.StatusOK, 0},
		{"logs/search?from=2026-01-31T12:00:00Z", "Invalid time range", http.StatusOK, 0},
		{"notes/search", "only streams have a search page", http.StatusBadRequest, 0},
	} {
		has(t, n.get(t, "/streams/"+c.path, c.status), c.shows)
		if ran := n.took(); len(ran) != c.statements {
			t.Errorf("%s ran %q", c.path, ran)
		}
	}
	n.err = fault.New(fault.Unavailable, "partition 3 has no primary")
	has(t, n.get(t, "/streams/logs/search?words=kept", http.StatusOK), "Partition 3 has no primary", `value="kept"`)
	n.err = fault.New(fault.Denied, "permission denied for stream logs")
	n.get(t, "/streams/logs/search", http.StatusForbidden)
}

func TestHistogramBars(t *testing.T) {
	for _, w := range []panels.Window{{From: 0, To: 1}, {From: -1500, To: 1500}, {From: noon.UnixMicro() + 1, To: noon.Add(time.Hour).UnixMicro() + 1}, searchableTimes} {
		width, end := barWidthFor(w), w.From
		h := newHistogram(w, width, map[int64]int64{width.floor(w.From): 2}, func(part panels.Window) string {
			if part.From != end || part.To <= part.From || width.floor(part.From) != width.floor(part.To-1) {
				t.Errorf("%v: the bar %v follows the time %d", w, part, end)
			}
			end = part.To
			return ""
		})
		if end != w.To || len(h.Bars) > maxBars+1 || h.Total != 2 || h.newest(searchRows) != w {
			t.Errorf("%v: %d bars up to %d with %d records, the newest in %v", w, len(h.Bars), end, h.Total, h.newest(searchRows))
		}
	}
}
