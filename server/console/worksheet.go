package console

import (
	"context"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/ids"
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
)

// worksheetHandler runs the statements of the SQL page, keeps their results up to date, and serves them as CSV. Its only state is in
// sheets.
type worksheetHandler struct {
	sql     *sqlRunner
	sheets  *sheets
	render  *renderer
	backend interface {
		identifier
		Reads(st *syntax.Select) (views []string, streams bool, err error)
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
	Loaded  *loadReport // the file that has just been loaded

	reading bool // nothing that it does changes anything
	views   []string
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
		if w.Text, w.Results = k.text, k.results; w.Results != nil {
			return w, nil
		}
	}
	all, err := h.sql.parse(w.Text)
	if err != nil {
		w.Error = mistakeIn(w.Text, err)
		return w, nil
	}
	w.reading = !slices.ContainsFunc(all, func(st syntax.Statement) bool { return !reads(st) })
	w.Asks = !w.reading
	if w.reading {
		w.Live, w.views = h.liveness(all)
	}
	return w, all
}

// reads tells whether a statement changes nothing: only those run when a page is opened.
func reads(st syntax.Statement) bool {
	switch st.(type) {
	case *syntax.Select, *syntax.Show, *syntax.Describe, *syntax.ExplainStatement, *syntax.Subscribe, *syntax.Trace, *syntax.VerifyView:
		return true
	}
	return false
}

// moving are functions whose value changes by itself.
var moving = regexp.MustCompile(`(?i)\b(now\s*\(|current_(timestamp|time|date|tick)|localtime|clock_timestamp|statement_timestamp|transaction_timestamp|random|gen_random_uuid)`)

// liveness returns how the results of statements are kept up to date, and the views whose changes affect them.
func (h *worksheetHandler) liveness(all []syntax.Statement) (live, []string) {
	var views []string
	how := ranOnce
	for _, st := range all {
		switch st := st.(type) {
		case *syntax.Subscribe:
			return isTail, nil
		case *syntax.Select:
			v, streams, err := h.backend.Reads(st)
			switch {
			case err != nil: // the query reports the error when it runs
			case streams || moving.MatchString(st.Text()):
				how = runsAgain
			case len(v) > 0 && how == ranOnce:
				how = isFollowed
			}
			views = append(views, v...)
		case *syntax.Show:
			how = runsAgain
		}
	}
	slices.Sort(views)
	return how, slices.Compact(views)
}

func (h *worksheetHandler) loadSheet(r *http.Request) (any, error) {
	w, all := h.sheetOf(r)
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
		h.sheets.keep(who, "live\x00"+w.Text, w.Results) // for the event stream, which begins in a moment
	}
	return w, nil
}

// runSheet runs a posted text that changes something. A text that only reads runs after the redirect, when its page is opened.
func (h *worksheetHandler) runSheet(r *http.Request) (string, error) {
	w := &worksheet{Text: strings.ReplaceAll(r.PostForm.Get("q"), "\r\n", "\n"), As: r.PostForm.Get("as")}
	if r.PostForm.Get("do") == "explain" {
		w.Text = "EXPLAIN " + strings.TrimSpace(w.Text)
	}
	who, err := roleKey(r.Context(), h.backend)
	if err != nil {
		return "", err
	}
	if r.PostForm.Get("do") == "rehearse" {
		w.Text = withRehearsals(w.Text)
	}
	all, err := h.sql.parse(w.Text)
	if err != nil {
		h.noteUnparsed(r.Context(), err)
	}
	if err == nil && slices.ContainsFunc(all, func(st syntax.Statement) bool { return !reads(st) }) {
		w.ID = h.sheets.keep(who, w.Text, h.runAll(r.Context(), w.Text, all, false))
	} else if len(w.Text) > urlMost {
		w.ID = h.sheets.keep(who, w.Text, nil)
	}
	return w.Link(w.As), nil
}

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
	switch {
	// Opening a page must not run a write, or repeat a statement that runs once. The stream then sends only heartbeats.
	case !w.reading || len(all) == 0 || w.Live == ranOnce && h.ranBefore(ctx, w.Text) != nil:
		return e.whenever(ctx, nil, func() error { return nil })
	case w.Live == isTail:
		return h.tailSheet(ctx, w, all, shown)
	}
	if k := h.ranBefore(ctx, w.Text); k != nil {
		w.Results = k.results
	}
	for {
		began := time.Now()
		if w.Results == nil {
			w.Results = h.runAll(ctx, w.Text, all, true)
		}
		if ctx.Err() != nil {
			return ctx.Err()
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
		w.Results = nil
	}
}

// ranBefore returns the results that loadSheet has just stored for a text, or nil.
func (h *worksheetHandler) ranBefore(ctx context.Context, text string) *keptSheet {
	who, err := roleKey(ctx, h.backend)
	return h.sheets.find(func(k *keptSheet) bool {
		return err == nil && k.who == who && k.text == "live\x00"+text && time.Since(k.at) < 5*time.Second
	})
}

// changed waits for a change of one of the views that the results depend on.
func (h *worksheetHandler) changed(ctx context.Context, w *worksheet, e *events) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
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
	if len(w.views) == 0 { // for example, EXPLAIN; the results never change
		bell = nil
	}
	for {
		rung, err := e.wait(ctx, beat, bell)
		if err != nil || rung {
			return err
		}
		if err := e.write(comment); err != nil {
			return err
		}
	}
}
