package console

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// sheetPatience is how long a page waits for its results before it is shown without them; its event stream brings them then.
	sheetPatience = 2 * time.Second
	// urlMost is how long a text may be, in bytes, to stand in the address.
	urlMost = 6000
	// keptSheets and keptFor bound what is remembered of texts that ran.
	keptSheets = 64
	keptFor    = 10 * time.Minute
	// againAfter is how soon a query runs again that can't be followed.
	againAfter = time.Second
	// restAfter is how many times as long as a query took it rests before it runs again.
	restAfter = 4
)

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

// keptSheet is a text that ran, with its results if it changed something.
type keptSheet struct {
	id      string
	who     access.Key // whose it is
	at      time.Time
	text    string
	results []*result
}

// sheets are those that ran last on this node.
type sheets struct {
	mu   sync.Mutex
	kept []keptSheet // the newest last
}

func (s *sheets) keep(who access.Key, text string, results []*result) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := rand.Text()
	s.kept = append(s.kept, keptSheet{id, who, time.Now(), text, results})
	s.kept = slices.DeleteFunc(s.kept, func(k keptSheet) bool { return time.Since(k.at) > keptFor })
	s.kept = s.kept[max(0, len(s.kept)-keptSheets):]
	return id
}

func (s *sheets) find(is func(*keptSheet) bool) *keptSheet {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := len(s.kept) - 1; i >= 0; i-- {
		if is(&s.kept[i]) {
			found := s.kept[i]
			return &found
		}
	}
	return nil
}

// sheetOf reads a request for the page, and runs nothing.
func (s *Server) sheetOf(r *http.Request) (*worksheet, []syntax.Statement) {
	// A link from elsewhere may have semicolons as they are, and a parameter with one is otherwise taken for none.
	q, _ := url.ParseQuery(strings.ReplaceAll(r.URL.RawQuery, ";", "%3B")) // what can't be read is left out
	// The browser drops the carriage returns, so positions must not count them.
	w := &worksheet{Text: strings.ReplaceAll(q.Get("q"), "\r\n", "\n"), As: q.Get("as"), ID: q.Get("ran")}
	if w.ID != "" {
		who, _ := asker(r.Context(), s.backend)
		k := s.sheets.find(func(k *keptSheet) bool { return k.id == w.ID && k.who == who })
		if k == nil {
			w.ID, w.Lost = "", true
			return w, nil
		}
		if w.Text, w.Results = k.text, k.results; w.Results != nil {
			return w, nil
		}
	}
	all, err := s.parseSheet(w.Text)
	if err != nil {
		w.Error = mistakeIn(w.Text, err)
		return w, nil
	}
	w.reading = !slices.ContainsFunc(all, func(st syntax.Statement) bool { return !reads(st) })
	w.Asks = !w.reading
	if w.reading {
		w.Live, w.views = s.liveness(all)
	}
	return w, all
}

// parseSheet reads statements as clients of PostgreSQL's protocol have them, with names as long as theirs.
func (s *Server) parseSheet(text string) ([]syntax.Statement, error) {
	p := parser.Parser{Known: s.backend.Known}
	return p.Parse(text)
}

// reads tells whether a statement changes nothing: only those run when a page is opened.
func reads(st syntax.Statement) bool {
	switch st.(type) {
	case *syntax.Select, *syntax.Show, *syntax.Describe, *syntax.ExplainStatement, *syntax.Subscribe:
		return true
	}
	return false
}

// moving are functions whose value changes by itself.
var moving = regexp.MustCompile(`(?i)\b(now\s*\(|current_(timestamp|time|date|tick)|localtime|clock_timestamp|statement_timestamp|transaction_timestamp|random|gen_random_uuid)`)

// liveness finds how the results of statements stay up to date, and the views that they are followed by.
func (s *Server) liveness(all []syntax.Statement) (live, []string) {
	var views []string
	how := ranOnce
	for _, st := range all {
		switch st := st.(type) {
		case *syntax.Subscribe:
			return isTail, nil
		case *syntax.Select:
			v, streams, err := s.backend.Reads(st)
			switch {
			case err != nil: // running it says so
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

func (s *Server) loadSheet(r *http.Request) (any, error) {
	w, all := s.sheetOf(r)
	if id := r.URL.Query().Get("loaded"); id != "" {
		w.Loaded = s.reportOf(r.Context(), id)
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
	w.Results = s.runAll(ctx, w.Text, all, true)
	if ctx.Err() != nil && r.Context().Err() == nil {
		w.Results, w.Running = nil, true
	} else {
		who, _ := asker(r.Context(), s.backend)
		s.sheets.keep(who, "live\x00"+w.Text, w.Results) // for the event stream, which begins in a moment
	}
	return w, nil
}

// runSheet runs a text that a form has sent. One that only reads runs when its page is opened.
func (s *Server) runSheet(r *http.Request) (string, error) {
	w := &worksheet{Text: strings.ReplaceAll(r.PostForm.Get("q"), "\r\n", "\n"), As: r.PostForm.Get("as")}
	if r.PostForm.Get("do") == "explain" {
		w.Text = "EXPLAIN " + strings.TrimSpace(w.Text)
	}
	who, err := asker(r.Context(), s.backend)
	if err != nil {
		return "", err
	}
	if r.PostForm.Get("do") == "rehearse" {
		w.Text = withRehearsals(w.Text)
	}
	all, err := s.parseSheet(w.Text)
	if err != nil {
		s.noteUnparsed(r.Context(), err)
	}
	if err == nil && slices.ContainsFunc(all, func(st syntax.Statement) bool { return !reads(st) }) {
		w.ID = s.sheets.keep(who, w.Text, s.runAll(r.Context(), w.Text, all, false))
	} else if len(w.Text) > urlMost {
		w.ID = s.sheets.keep(who, w.Text, nil)
	}
	return w.Link(w.As), nil
}

// noteUnparsed has a text counted that came to no statement.
func (s *Server) noteUnparsed(ctx context.Context, err error) {
	if session, e := s.backend.Begin(ctx); e == nil { // else the page says so
		session.Began(nil)(err)
		session.Close()
	}
}

// followSheet keeps results up to date while their page is looked at.
func (s *Server) followSheet(r *http.Request, p *page, e *events) error {
	ctx := r.Context()
	w, all := s.sheetOf(r)
	shown := s.shown(p, e)
	switch {
	// What changes something isn't run by looking at the page, nor what is run once a second time: the stream only says that the node is there.
	case !w.reading || len(all) == 0 || w.Live == ranOnce && s.ranBefore(ctx, w.Text) != nil:
		return e.whenever(ctx, nil, func() error { return nil })
	case w.Live == isTail:
		return s.tailSheet(ctx, w, all, shown)
	}
	if k := s.ranBefore(ctx, w.Text); k != nil {
		w.Results = k.results
	}
	for {
		began := time.Now()
		if w.Results == nil {
			w.Results = s.runAll(ctx, w.Text, all, true)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := shown.parts(w, "results"); err != nil {
			return err
		}
		rest := restAfter * time.Since(began) // a query that takes long runs seldom, so that a page that is left open costs the node a share at most
		if w.Live == runsAgain || w.Failed() {
			rest = max(rest, againAfter)
		}
		if _, err := e.wait(ctx, max(rest, leastPause), nil); err != nil {
			return err
		}
		if w.Live != runsAgain {
			if err := s.changed(ctx, w, e); err != nil {
				return err
			}
		}
		w.Results = nil
	}
}

// ranBefore finds the results that a page was just opened with.
func (s *Server) ranBefore(ctx context.Context, text string) *keptSheet {
	who, err := asker(ctx, s.backend)
	return s.sheets.find(func(k *keptSheet) bool {
		return err == nil && k.who == who && k.text == "live\x00"+text && time.Since(k.at) < 5*time.Second
	})
}

// changed waits until a view has changed that the results were made of.
func (s *Server) changed(ctx context.Context, w *worksheet, e *events) error {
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
			s.firstChange(ctx, v, after)
			select {
			case bell <- struct{}{}:
			default:
			}
		})
	}
	if len(w.views) == 0 { // as EXPLAIN: nothing changes by itself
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
