package console

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// sheetPatience is how long a page waits for its results before it is shown without them; its event stream brings them then.
	sheetPatience = 2 * time.Second
	// urlMost is how long a text may be, in bytes, to stand in the address.
	urlMost = 6000
	// againAfter is how soon a query runs again that can't be followed.
	againAfter = time.Second
	// restAfter is how many times as long as a query took it rests before it runs again.
	restAfter = 4
	// delayedAfter is how long a query may take to run again before the page stops calling its result live.
	delayedAfter = 5 * time.Second
	// maxFollowed is how soon a followed query runs again without a change, because planning evaluates constants such as 'today'::date.
	maxFollowed = time.Minute
)

// worksheetHandler runs the statements of the SQL page, keeps their results up to date, and serves them as CSV. Its only state is in
// sheets.
type worksheetHandler struct {
	sql     *sqlRunner
	sheets  *sheets
	render  *renderer
	backend interface {
		identifier
		CatalogIndex() uint64
		Reads(ctx context.Context, st *syntax.Select) (QueryReads, error)
	}
	loads loadReporter
}

// loadReporter returns the outcome of loading a file.
type loadReporter interface {
	reportOf(ctx context.Context, id string) *loadReport
}

// worksheet is the page for statements.
type worksheet struct {
	Text    string
	As      string // table or chart
	ID      string // of what was kept of a run; empty: the text is in the address
	Results []*result
	Error   *mistake // the text can't be read
	Asks    bool     // it changes something, and runs only when its user says so
	Running bool     // the event stream will bring the results
	Lost    bool     // it ran, and what came of it isn't kept any more
	Live    live
	Delayed bool        // the results are being computed again, which takes long
	Loaded  *loadReport // the file that has just been loaded

	reading bool // nothing that it does changes anything
	views   []string
	catalog uint64          // Backend.CatalogIndex before Live and views were determined
	pending <-chan struct{} // see keptSheet.running
}

// live is how results stay up to date.
type live string

// Ways in which they do.
const (
	isFollowed live = "followed" // whenever what they were made of has changed
	runsAgain  live = "again"    // by running again each second
	isTail     live = "tail"     // a subscription
	ranOnce    live = ""
)

// mistake is an error with its place in the text.
type mistake struct {
	Text         string
	Line, Column int    // from 1; 0: not known
	Source       string // the line
	Char         int    // in code points, from 0
	Length       int    // in code points, if the error concerns a whole statement; otherwise 0
}

// Pointer is what stands below the line, up to the column.
func (m *mistake) Pointer() string { return strings.Repeat(" ", m.Column-1) + "^" }

// mistakeIn finds where in a text an error is.
func mistakeIn(text string, err error) *mistake {
	m := &mistake{Text: err.Error()}
	f := asFault(err)
	if f == nil || f.Place == nil || f.Place.Char < 1 {
		return m
	}
	at := 0
	for range f.Place.Char - 1 {
		_, n := utf8.DecodeRuneInString(text[at:])
		at += n
	}
	start := strings.LastIndexByte(text[:at], '\n') + 1
	line, _, _ := strings.Cut(text[start:], "\n")
	m.Line, m.Column, m.Char = strings.Count(text[:start], "\n")+1, utf8.RuneCountInString(text[start:at])+1, f.Place.Char-1
	if len(line) <= 200 {
		m.Source = strings.ReplaceAll(line, "\t", " ")
	}
	return m
}

// orStatement places an error that has no position, such as a division by zero, on the last of the statements that ran.
func (m *mistake) orStatement(text string, ran []syntax.Statement) *mistake {
	if m.Line > 0 {
		return m
	}
	from, to := 0, 0
	for _, st := range ran {
		i := strings.Index(text[to:], st.Text())
		if i < 0 {
			return m
		}
		from, to = to+i, to+i+len(st.Text())
	}
	m.Char, m.Length = utf8.RuneCountInString(text[:from]), utf8.RuneCountInString(text[from:to])
	return m
}

// Link is the address of the page with its results shown in another way.
func (w *worksheet) Link(as string) string { return "/sql?" + w.values(as).Encode() }

// Download is the address of the results as CSV.
func (w *worksheet) Download() string { return "/sql/csv?" + w.values("").Encode() }

func (w *worksheet) values(as string) url.Values {
	v := url.Values{}
	if w.ID != "" {
		v.Set("ran", w.ID)
	} else {
		v.Set("q", w.Text)
	}
	if as == "chart" {
		v.Set("as", as)
	}
	return v
}

// Downloads tells whether the results can be had as CSV: that runs the query again, so it must only read.
func (w *worksheet) Downloads() bool { return w.reading && w.Live != isTail }

// Failed tells whether a statement did: then there is nothing to keep up to date.
func (w *worksheet) Failed() bool {
	return slices.ContainsFunc(w.Results, func(r *result) bool { return r.Error != nil })
}

// Rowed tells whether there is a result with rows.
func (w *worksheet) Rowed() bool {
	return slices.ContainsFunc(w.Results, func(r *result) bool { return len(r.Rows) > 0 && !r.Plan })
}

// Charted reports whether a result can be shown as a chart.
func (w *worksheet) Charted() bool { return slices.ContainsFunc(w.Results, (*result).Charted) }

// sheetOf reads a request for the page, and runs nothing.
func (h *worksheetHandler) sheetOf(r *http.Request) (*worksheet, []syntax.Statement) {
	// An external link may contain unescaped semicolons, and ParseQuery would drop such a parameter.
	q, _ := url.ParseQuery(strings.ReplaceAll(r.URL.RawQuery, ";", "%3B")) // malformed parameters are ignored
	// The browser drops the carriage returns, so positions must not count them.
	w := &worksheet{Text: strings.ReplaceAll(q.Get("q"), "\r\n", "\n"), As: q.Get("as"), ID: q.Get("ran")}
	if w.ID != "" {
		who, _ := roleKey(r.Context(), h.backend)
		k := h.sheets.find(func(k *keptSheet) bool { return k.id == w.ID && k.who == who })
		if k == nil {
			w.ID, w.Lost = "", true
			return w, nil
		}
		if w.Text, w.Results, w.pending = k.text, k.results, k.running; w.Results != nil || w.pending != nil {
			w.Running = w.pending != nil
			return w, nil
		}
	}
	all, err := h.sql.parse(w.Text)
	if err != nil {
		w.Error = mistakeIn(w.Text, err)
		return w, nil
	}
	w.reading = h.onlyReads(r.Context(), all)
	w.Asks = !w.reading
	if w.reading {
		h.findLiveness(r.Context(), w, all)
	}
	return w, all
}

// onlyReads reports whether statements change nothing. Only those run when a page is opened, and may run repeatedly.
func (h *worksheetHandler) onlyReads(ctx context.Context, all []syntax.Statement) bool {
	return !slices.ContainsFunc(all, func(st syntax.Statement) bool {
		if e, ok := st.(*syntax.ExplainStatement); ok && e.Analyze && e.Statement != nil {
			st = e.Statement
		}
		if query, ok := st.(*syntax.Select); ok {
			found, _ := h.backend.Reads(ctx, query) // the query reports the error when it runs
			return found.Acts
		}
		return !reads(st)
	})
}

// reads reports whether a statement is of a kind that changes nothing by itself.
func reads(st syntax.Statement) bool {
	switch st.(type) {
	case *syntax.Select, *syntax.Show, *syntax.Describe, *syntax.ExplainStatement, *syntax.Subscribe, *syntax.Trace, *syntax.VerifyView:
		return true
	}
	return false
}

// moving matches the functions and literals whose values change by themselves. A plan does not show those that planning evaluates.
var moving = regexp.MustCompile(`(?i)\b(now\s*\(|current_(timestamp|time|date|tick)|localtime|clock_timestamp|statement_timestamp|transaction_timestamp)|'now'`)

// findLiveness sets how the results of statements are kept up to date, and the views whose changes affect them.
func (h *worksheetHandler) findLiveness(ctx context.Context, w *worksheet, all []syntax.Statement) {
	var views []string
	how := ranOnce
	w.catalog = h.backend.CatalogIndex()
	for _, st := range all {
		switch st := st.(type) {
		case *syntax.Subscribe:
			w.Live = isTail
			return
		case *syntax.Select:
			found, err := h.backend.Reads(ctx, st)
			switch {
			case err != nil: // the query reports the error when it runs
			case found.Moves || moving.MatchString(st.Text()):
				how = runsAgain
			case len(found.Views) > 0 && how == ranOnce:
				how = isFollowed
			}
			views = append(views, found.Views...)
		case *syntax.Show:
			how = runsAgain
		}
	}
	slices.Sort(views)
	w.Live, w.views = how, slices.Compact(views)
}

func (h *worksheetHandler) loadSheet(r *http.Request) (any, error) {
	w, all := h.sheetOf(r)
	if w.pending != nil { // a canceled run ends in a moment
		select {
		case <-w.pending:
			w, all = h.sheetOf(r)
		case <-time.After(sheetPatience):
		}
	}
	if id := r.URL.Query().Get("loaded"); id != "" {
		w.Loaded = h.loads.reportOf(r.Context(), id)
	}
	if !w.reading || len(all) == 0 {
		return w, nil
	}
	if w.Live == isTail {
		w.Running = true
		return w, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), sheetPatience)
	defer cancel()
	w.Results = h.runAll(ctx, w.Text, all, true)
	if ctx.Err() != nil && r.Context().Err() == nil {
		w.Results, w.Running = nil, true
	} else {
		who, _ := roleKey(r.Context(), h.backend)
		h.sheets.keep(who, w.liveKey(), w.Results) // for the event stream, which begins in a moment
	}
	return w, nil
}

// runSheet runs a posted text that changes something. A text that only reads runs after the redirect, when its page is opened.
func (h *worksheetHandler) runSheet(r *http.Request) (string, error) {
	w := &worksheet{Text: strings.ReplaceAll(r.PostForm.Get("q"), "\r\n", "\n"), As: r.PostForm.Get("as")}
	who, err := roleKey(r.Context(), h.backend)
	if err != nil {
		return "", err
	}
	do := r.PostForm.Get("do")
	if do == "explain" || do == "rehearse" {
		w.Text = withKeyword(strings.ToUpper(do), strings.TrimSpace(w.Text))
	}
	all, err := h.sql.parse(w.Text)
	if err != nil {
		h.noteUnparsed(r.Context(), err)
	}
	if err == nil && do != "explain" && !h.onlyReads(r.Context(), all) {
		var finish func([]*result)
		var results []*result
		w.ID, finish = h.sheets.begin(who, r.PostForm.Get("run"), w.Text)
		defer func() { finish(results) }()
		results = h.runAll(r.Context(), w.Text, all, false)
	} else if len(w.Text) > urlMost {
		w.ID = h.sheets.keep(who, w.Text, nil)
	}
	return w.Link(w.As), nil
}

// withKeyword puts EXPLAIN or REHEARSE before every statement of a text that lacks it, so that none of them can change anything.
func withKeyword(word, text string) string {
	statements, _ := parser.Split(text) // parsing reports the error
	for _, s := range slices.Backward(statements) {
		if !strings.EqualFold(firstWord.FindString(text[s.From:s.To]), word) {
			text = text[:s.From] + word + " " + text[s.From:]
		}
	}
	return text
}

var firstWord = regexp.MustCompile(`^[\pL\pN_$]*`)

// noteUnparsed counts a text with a syntax error as a failed statement.
func (h *worksheetHandler) noteUnparsed(ctx context.Context, err error) {
	if session, e := h.sql.Begin(ctx); e == nil { // otherwise the page reports the error
		session.Began(nil)(err)
		session.Close()
	}
}

// followSheet keeps results up to date while their page is open.
func (h *worksheetHandler) followSheet(r *http.Request, shown *shown) error {
	ctx, e := r.Context(), shown.e
	w, all := h.sheetOf(r)
	if w.pending != nil {
		if _, err := e.wait(ctx, forever, w.pending); err != nil {
			return err
		}
		w, all = h.sheetOf(r)
	}
	switch {
	case w.Results != nil: // of a posted text, which may have ended after its page was loaded
		return e.whenever(ctx, nil, func() error { return shown.parts(w, "results") })
	// Opening a page must not run a write, or repeat a statement that runs once. The stream then sends only heartbeats.
	case !w.reading || len(all) == 0 || w.Live == ranOnce && h.ranBefore(ctx, w) != nil:
		return e.whenever(ctx, nil, func() error { return nil })
	case w.Live == isTail:
		return h.tailSheet(ctx, w, all, shown)
	}
	w.Results = h.ranBefore(ctx, w)
	for first := true; ; first = false {
		began := time.Now()
		if !first || w.Results == nil {
			if err := h.rerun(ctx, w, all, shown); err != nil {
				return err
			}
		}
		if err := shown.parts(w, "results"); err != nil {
			return err
		}
		rest := restAfter * time.Since(began) // a slow query runs less often, which bounds the load of an open page
		if w.Live == runsAgain || w.Failed() {
			rest = max(rest, againAfter)
		}
		if _, err := e.wait(ctx, max(rest, leastPause), nil); err != nil {
			return err
		}
		if w.Live != runsAgain {
			if err := h.changed(ctx, w, e); err != nil {
				return err
			}
		}
		if w.catalog != h.backend.CatalogIndex() { // the names may now mean other relations
			h.findLiveness(ctx, w, all)
		}
	}
}

// rerun replaces the results. If that takes long, the page says meanwhile that they are not live.
func (h *worksheetHandler) rerun(ctx context.Context, w *worksheet, all []syntax.Statement, shown *shown) error {
	delayed, sent := *w, make(chan error, 1)
	delayed.Delayed, delayed.Running = true, w.Results == nil
	timer := time.AfterFunc(delayedAfter, func() { sent <- shown.parts(&delayed, "results") })
	w.Results = h.runAll(ctx, w.Text, all, true)
	if !timer.Stop() {
		return errors.Join(<-sent, ctx.Err())
	}
	return ctx.Err()
}

// liveKey is the text under which loadSheet stores results for the event stream.
func (w *worksheet) liveKey() string {
	if w.Live == ranOnce {
		return "once\x00" + w.Text
	}
	return strconv.FormatUint(w.catalog, 10) + "\x00" + w.Text
}

// ranBefore returns the results that loadSheet has just stored for a text, or nil.
func (h *worksheetHandler) ranBefore(ctx context.Context, w *worksheet) []*result {
	who, err := roleKey(ctx, h.backend)
	key := w.liveKey()
	k := h.sheets.find(func(k *keptSheet) bool {
		return err == nil && k.who == who && k.text == key && time.Since(k.at) < 5*time.Second
	})
	if k == nil {
		return nil
	}
	return k.results
}

// changed waits for a change of the catalog, or of one of the views that the results depend on.
func (h *worksheetHandler) changed(ctx context.Context, w *worksheet, e *events) error {
	if len(w.views) == 0 { // for example, EXPLAIN; the results are not live
		_, err := e.wait(ctx, forever, nil)
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var after ids.Tick
	for _, r := range w.Results {
		after = max(after, r.Tick)
	}
	bell := make(chan struct{}, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for _, v := range w.views {
		wg.Go(func() {
			h.firstChange(ctx, v, after)
			select {
			case bell <- struct{}{}:
			default:
			}
		})
	}
	for began := time.Now(); w.catalog == h.backend.CatalogIndex() && time.Since(began) < maxFollowed; {
		if rung, err := e.wait(ctx, againAfter, bell); err != nil || rung {
			return err
		}
	}
	return nil
}
