package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/panels"
)

const (
	// searchRows is the number of matching records that the page shows.
	searchRows = 50
	// defaultSearchRange applies if the URL has no time range.
	defaultSearchRange = "1 hour"
)

// messageColumns are the usual names of a column with free text, the most likely first.
var messageColumns = []string{"message", "msg", "body", "line", "log", "text"}

// searchableTimes are the times that a URL can express in RFC 3339.
var searchableTimes = panels.Window{
	From: time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro(),
	To:   time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC).UnixMicro(),
}

// searchPage is the records of a stream that contain some words, and their histogram.
type searchPage struct {
	Stream      *streamHeading
	TextColumns []string
	TimeColumn  string
	Undated     bool // some matches have no usable event time, and are placed by their arrival time

	Words   string
	Column  string // empty: all text columns
	Ranges  []rangeOffer
	Fixed   url.Values // the bounds of a fixed range, which the form passes on
	AllTime string     // the address of the search without a time range; empty if it has none already
	Invalid string     // what is wrong with the URL

	Count, Newest *listing   // the statements and their errors; nil if they did not run
	Histogram     *histogram // nil without matches
	recordTable
}

// textColumns returns the names of the stream's columns in which words can be searched.
func (h *streamHeading) textColumns() (names []string) {
	for _, c := range h.Def.GetColumns() {
		if c.Type == record.Text.String() {
			names = append(names, c.Name)
		}
	}
	return names
}

// Searchable reports whether the stream's page offers a search for words.
func (h *streamHeading) Searchable() bool { return !h.Table && len(h.textColumns()) > 0 }

func (h *streamHandler) loadSearch(r *http.Request) (any, error) {
	heading, err := h.streamHeading(r, "Search")
	if err != nil {
		return nil, err
	}
	if heading.Table {
		return nil, fault.New(fault.Invalid, "%q is a table, and only streams have a search page; query it in the SQL worksheet", heading.Name)
	}
	p := &searchPage{Stream: heading, TextColumns: heading.textColumns(), TimeColumn: cmp.Or(heading.Def.GetWatermarkColumn(), "_time")}
	selected, err := p.readForm(r.URL.Query())
	if err != nil {
		p.Invalid = err.Error()
		return p, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), listTimeout)
	defer cancel()
	switch err := h.search(ctx, p, selected); {
	case err == nil:
	case fault.KindOf(err) == fault.Denied:
		return nil, err
	case ctx.Err() != nil:
		cmp.Or(p.Newest, p.Count).Error = "the search did not finish within " + span(listTimeout) + "; choose a shorter time range, or open its statement in the worksheet"
	default:
		cmp.Or(p.Newest, p.Count).Error = errorText(err)
	}
	return p, nil
}

// readForm sets the fields of the form from a URL, and returns its time range. The form is usable even after an error.
func (p *searchPage) readForm(form url.Values) (panels.Range, error) {
	if len(p.TextColumns) > 0 {
		// A statement can contain neither NUL nor invalid UTF-8. Both separate words, as a space does.
		p.Words = strings.TrimSpace(strings.ToValidUTF8(strings.ReplaceAll(form.Get("words"), "\x00", " "), " "))
		p.Column = form.Get("column")
	}
	if i := slices.IndexFunc(messageColumns, func(name string) bool { return slices.Contains(p.TextColumns, name) }); i >= 0 && !form.Has("column") {
		p.Column = messageColumns[i]
	}
	if len(viewParameters(form)) == 0 {
		form.Set("range", defaultSearchRange)
	}
	selected, err := parseTimeRange(form)
	p.Ranges = rangeOffers(selected, form.Get("range"), defaultSearchRange)
	if err != nil {
		return selected, err
	}
	if form.Get("range") == "" {
		p.Fixed = viewParameters(form)
	}
	if selected.Fixed != panels.AllTime {
		p.AllTime = p.link(url.Values{"range": {"all"}})
	}
	if p.Column != "" {
		_, err = oneOf("text column", p.Column, p.TextColumns...)
	}
	return selected, err
}

// link returns the address of the same search with the parameters of another time range.
func (p *searchPage) link(timeRange url.Values) string {
	timeRange.Set("words", p.Words)
	timeRange.Set("column", p.Column)
	return "?" + timeRange.Encode()
}

func (p *searchPage) windowLink(w panels.Window) string {
	return p.link(url.Values{"from": {utcMicros(w.From).Format(time.RFC3339Nano)}, "to": {utcMicros(w.To).Format(time.RFC3339Nano)}})
}

func (p *searchPage) searchedColumns() []string {
	if p.Column == "" {
		return p.TextColumns
	}
	return []string{p.Column}
}

// within returns the condition that a time is in a window.
func within(time string, w panels.Window) string {
	return fmt.Sprintf("%s >= %s AND %[1]s < %[3]s", time, sqlTime(utcMicros(w.From)), sqlTime(utcMicros(w.To)))
}

// undated returns the condition that a record's event time is NULL, or outside every range that can be selected.
func (p *searchPage) undated() string {
	return "(" + within(sqlName(p.TimeColumn), searchableTimes) + ") IS NOT TRUE"
}

// recordTime returns the expression for the time at which a record is placed. A plain column lets the query skip more of the log.
func (p *searchPage) recordTime() string {
	if p.Undated {
		return fmt.Sprintf("CASE WHEN %s THEN _time ELSE %s END", p.undated(), sqlName(p.TimeColumn))
	}
	return sqlName(p.TimeColumn)
}

// matches returns the FROM and WHERE clauses for the matching records in a window.
func (p *searchPage) matches(w panels.Window) string { return p.matchesWith(within(p.recordTime(), w)) }

// matchesWith returns the FROM and WHERE clauses for the records that have the words and satisfy a condition.
func (p *searchPage) matchesWith(condition string) string {
	text := "FROM " + sqlName(p.Stream.Name) + " WHERE " + condition
	if p.Words == "" {
		return text
	}
	var conditions []string
	for _, name := range p.searchedColumns() {
		// The word index applies only to a search directly on a column, so the columns are not concatenated.
		conditions = append(conditions, fmt.Sprintf("to_tsvector('simple', %s) @@ websearch_to_tsquery('simple', %s)", sqlName(name), sqlText(p.Words)))
	}
	return text + " AND (" + strings.Join(conditions, " OR ") + ")"
}

// search runs the page's statements. An error belongs to p.Newest if that is set, and otherwise to p.Count.
func (h *streamHandler) search(ctx context.Context, p *searchPage, selected panels.Range) error {
	w := selected.Fixed
	switch now := time.Now(); {
	case selected.Last > 0:
		w = panels.Window{From: now.Add(-selected.Last).UnixMicro(), To: now.UnixMicro()}
	case w == panels.AllTime:
		w = searchableTimes
	}
	if p.TimeColumn != "_time" {
		p.Count = &listing{Statement: "SELECT _time " + p.matchesWith(within("_time", w)+" AND "+p.undated()) + " LIMIT 1"}
		found, err := h.sql.query(ctx, p.Count.Statement, 1)
		if err != nil {
			return err
		}
		p.Undated = len(found.Rows) > 0
	}
	column := p.recordTime()
	if selected.Fixed == panels.AllTime {
		p.Count = &listing{Statement: fmt.Sprintf("SELECT min(%s), max(%[1]s) %s", column, p.matches(w))}
		extent, err := h.integerPairs(ctx, p.Count.Statement)
		if err != nil || len(extent) == 0 {
			return err
		}
		for first, last := range extent {
			w = panels.Window{From: first, To: last + 1}
		}
	}
	width := barWidthFor(w)
	if w != selected.Fixed { // the user did not choose these bounds, so no bar needs to be partial
		w = panels.Window{From: max(width.floor(w.From), searchableTimes.From), To: min(width.floor(w.To-1)+width.micros, searchableTimes.To)}
	}

	p.Count = &listing{Statement: fmt.Sprintf("SELECT %s AS time, count(*) AS records %s GROUP BY 1 ORDER BY 1", width.binSQL(column), p.matches(w))}
	counts, err := h.integerPairs(ctx, p.Count.Statement)
	if err != nil || len(counts) == 0 {
		return err
	}
	p.Histogram = newHistogram(w, width, counts, p.windowLink)

	// The histogram shows where the newest matches are, so this statement need not read the whole range again.
	p.Newest = &listing{Statement: fmt.Sprintf("SELECT %s, * %s ORDER BY %s DESC, _partition, _offset DESC LIMIT %d",
		recordPosition, p.matches(p.Histogram.newest(searchRows)), column, searchRows)}
	marker, err := newWordMarker(p.Words)
	if err != nil {
		return err
	}
	got := &rows{}
	if err := h.sql.execute(ctx, p.Newest.Statement, matchesOutput{rowsOutput{got}, marker, p.searchedColumns()}); err != nil {
		return err
	}
	p.recordTable = recordsOf(p.Stream.Name, "Records, newest first", got)
	return nil
}

// matchesOutput collects records, and highlights the matches in the searched columns. The statement's LIMIT bounds it.
type matchesOutput struct {
	rowsOutput
	marker   *wordMarker
	searched []string
}

// Rows implements pgwire.Output.
func (o matchesOutput) Rows(d *record.Delta) error {
	for i := range d.N {
		cells := Cells(d, i, 0)
		for c, column := range o.Columns {
			if !cells[c].Null && slices.Contains(o.searched, column.Name) {
				cells[c] = o.marker.cell(d.Cols[c].At(i))
			}
		}
		o.rows.Rows = append(o.rows.Rows, cells)
	}
	return nil
}

// integerPairs runs a query with two columns of integers or times, and maps the first to the second. Times are in microseconds, and
// do not depend on the role's time zone. Rows that start with NULL are omitted.
func (h *streamHandler) integerPairs(ctx context.Context, text string) (map[int64]int64, error) {
	out := pairsOutput{rowsOutput{&rows{}}, map[int64]int64{}}
	return out.pairs, h.sql.execute(ctx, text, out)
}

// pairsOutput collects the result of integerPairs.
type pairsOutput struct {
	rowsOutput
	pairs map[int64]int64
}

// Rows implements pgwire.Output.
func (o pairsOutput) Rows(d *record.Delta) error {
	for i := range d.N {
		if !d.Cols[0].Null(i) {
			o.pairs[d.Cols[0].Ints[i]] = d.Cols[1].Ints[i]
		}
	}
	return nil
}
