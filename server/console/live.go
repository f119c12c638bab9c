package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"io"
	"log/slog"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

const (
	// leastPause is between two sendings of a stream: ten a second at most.
	leastPause = 100 * time.Millisecond
	// refresh is how often a page's parts are looked at, unless it says otherwise.
	refresh = time.Second
	// beat is the interval of a stream's heartbeats, from which console.js can tell a quiet page from a node that hangs.
	beat = 5 * time.Second
	// writeTimeout is how long a browser may take for one sending before its stream ends.
	writeTimeout = 10 * time.Second
	// maxStreams bounds the streams of a node.
	maxStreams = 256
	// browserStreams is how many streams a browser has open at once. Over HTTP/1.1 it has six connections to a host, and a tab
	// without one shows nothing at all.
	browserStreams = 4
	// turnPause is how long a tab waits that had to give up its stream, before it asks again.
	turnPause = 3 * time.Second
)

// isLive tells whether a request is for the changes of a page, not for the page.
func isLive(r *http.Request) bool { return r.Method == http.MethodGet && r.URL.Query().Has("live") }

// events is an open stream of server-sent events. Apart from write, it is used by one goroutine.
type events struct {
	// Last is the id of the newest event that the browser has seen, where it comes back; else empty.
	Last string

	w    io.Writer
	flow *http.ResponseController
	turn *turn
	buf  bytes.Buffer

	writing sync.Mutex
}

// send sends v as JSON under a name that the script knows: "part", "chart", or one of the page's own. With an id, a browser that lost
// its connection says how far it was.
func (e *events) send(name, id string, v any) error {
	e.buf.Reset()
	if id != "" {
		fmt.Fprintf(&e.buf, "id: %s\n", id)
	}
	fmt.Fprintf(&e.buf, "event: %s\ndata: ", name)
	text := json.NewEncoder(&e.buf) // ends its only line itself
	text.SetEscapeHTML(false)
	if err := text.Encode(v); err != nil {
		return err
	}
	e.buf.WriteByte('\n')
	return e.write(e.buf.Bytes())
}

func (e *events) write(text []byte) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if err := e.flow.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	if _, err := e.w.Write(text); err != nil {
		return err
	}
	return e.flow.Flush()
}

// errTurn ends a stream whose tab gives way to others; it asks again by itself.
var errTurn = errors.New("other tabs of this browser need the connection")

// whenever calls show at once, and again after each ring of changed, until ctx ends: at most ten times a second, so that of many
// states only the newest is shown. A full channel of one element is the bell that never blocks who rings it.
func (e *events) whenever(ctx context.Context, changed <-chan struct{}, show func() error) error {
	for {
		if err := show(); err != nil {
			return err
		}
		if _, err := e.wait(ctx, leastPause, nil); err != nil {
			return err
		}
		if _, err := e.wait(ctx, forever, changed); err != nil {
			return err
		}
	}
}

// forever is a duration for wait that never passes.
const forever = time.Duration(math.MaxInt64)

// wait returns after d, or as soon as changed rings; with an error when the stream has to end.
func (e *events) wait(ctx context.Context, d time.Duration, changed <-chan struct{}) (rung bool, err error) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-changed:
		rung = true
	case <-e.turn.over:
		return false, errTurn
	case <-ctx.Done():
		return false, ctx.Err()
	}
	return rung, nil
}

// part is a piece of a page as the script gets it.
type part struct {
	Part string `json:"part"`
	HTML string `json:"html"`
}

// shown records the parts and charts that a browser has received, so that only changes are sent. It is used by one goroutine.
type shown struct {
	template func() *template.Template
	e        *events
	texts    map[string][]byte
}

// parts sends those of the named parts whose text differs from what the browser has.
func (h *shown) parts(data any, names ...string) error {
	for _, name := range names {
		var html bytes.Buffer
		if err := h.template().ExecuteTemplate(&html, name, data); err != nil {
			return err
		}
		if h.news(name, html.Bytes()) {
			if err := h.e.send("part", "", part{name, html.String()}); err != nil {
				return err
			}
		}
	}
	return nil
}

// charts is parts for the charts of a page.
func (h *shown) charts(data any) error {
	for _, c := range chartsOf(data) {
		text, err := json.Marshal(c)
		if err != nil {
			return err
		}
		if h.news("chart "+c.ID, text) {
			if err := h.e.send("chart", "", json.RawMessage(text)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (h *shown) news(name string, text []byte) bool {
	// The first text is sent even if it is empty, because the page may have been loaded with another one.
	if sent, ok := h.texts[name]; ok && bytes.Equal(sent, text) {
		return false
	}
	h.texts[name] = bytes.Clone(text)
	return true
}

// followParts loads a page periodically, and sends the parts and charts that have changed.
func (p *page) followParts(r *http.Request, shown *shown) error {
	every := max(p.every, leastPause)
	if p.every == 0 {
		every = refresh
	}
	for {
		data, err := p.load(r)
		if err != nil {
			return err
		}
		if err := errors.Join(shown.parts(data, p.parts...), shown.charts(data)); err != nil {
			return err
		}
		if _, err := shown.e.wait(r.Context(), every, nil); err != nil {
			return err
		}
	}
}

// liveUpdates serves the event streams of pages, and limits their number. streams has its own lock.
type liveUpdates struct {
	serving context.Context // see Config.Serving
	render  *renderer
	log     *slog.Logger
	streams streams
}

// serve responds with a page's event stream.
func (l *liveUpdates) serve(w http.ResponseWriter, r *http.Request, p *page) {
	browser := r.URL.Query().Get("live") // an ID that the browser's tabs share
	if browser == "" {
		browser = hostname(r.RemoteAddr)
	}
	last := r.Header.Get("Last-Event-ID")
	t, ok := l.streams.enter(browser, last != "")
	if !ok {
		l.render.fail(w, r, http.StatusServiceUnavailable, fault.New(fault.Exhausted, "too many console pages are open on this node (%d); close some, or use another node", maxStreams))
		return
	}
	defer l.streams.leave(t)
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer context.AfterFunc(l.serving, func() { cancel(nil) })()
	r = r.WithContext(ctx)

	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // otherwise nginx buffers the events
	e := &events{Last: last, w: w, flow: http.NewResponseController(w), turn: t}
	// The first event has an ID, so that a tab that reconnects can be distinguished from a new one.
	if e.write(fmt.Appendf(nil, "retry: %d\nid: %s\nevent: hello\ndata: {}\n\n", turnPause.Milliseconds(), orText(last, "0"))) != nil {
		return
	}
	defer func() { _ = e.flow.SetWriteDeadline(time.Now().Add(writeTimeout)) }() // for the end of the response; the last deadline may have passed
	run := p.followParts
	if p.stream != nil {
		run = p.stream
	}
	var beating sync.WaitGroup
	defer beating.Wait()
	defer cancel(nil)
	beating.Go(func() { cancel(l.heartbeats(ctx, e)) })
	err := run(r, &shown{template: l.render.templates[p.template], e: e, texts: map[string][]byte{}})
	if cause := context.Cause(ctx); fault.KindOf(cause) == fault.Unauthenticated {
		err = cause
	} else if err == nil || err == errTurn || cause != nil {
		return
	}
	l.log.Debug("live updates of a console page ended", "path", r.URL.Path, "err", err)
	_ = e.send("trouble", "", map[string]any{"text": sentence(errorText(err)), "status": statusOf(err)}) // the browser may be gone
}

// heartbeats repeats the first event until the stream or the client's login ends.
func (l *liveUpdates) heartbeats(ctx context.Context, e *events) error {
	for retry.Pause(ctx, beat) == nil {
		if _, err := l.render.identity.Who(ctx); fault.KindOf(err) == fault.Unauthenticated {
			return err
		}
		if err := e.write([]byte("event: hello\ndata: {}\n\n")); err != nil {
			return err
		}
	}
	return nil
}

func orText(s, instead string) string {
	if s == "" {
		return instead
	}
	return s
}

// streams are the open ones, by browser.
type streams struct {
	mu    sync.Mutex
	count int
	open  map[string][]*turn // the oldest first
}

// turn is a stream's right to stay open.
type turn struct {
	browser string
	over    chan struct{} // closed when it has to end
	ended   bool
}

// enter lets a browser's stream in. Beyond browserStreams the tabs take turns: a new one gets the place of the oldest, and one that comes back
// while all places are taken sees the state of the moment.
func (s *streams) enter(browser string, again bool) (*turn, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count >= maxStreams {
		return nil, false
	}
	s.count++
	if s.open == nil {
		s.open = map[string][]*turn{}
	}
	t := &turn{browser: browser, over: make(chan struct{})}
	held := 0
	for _, o := range s.open[browser] {
		if !o.ended {
			held++
		}
	}
	if held >= browserStreams {
		gives := t
		if !again {
			gives = s.open[browser][slices.IndexFunc(s.open[browser], func(o *turn) bool { return !o.ended })]
		}
		gives.ended = true
		close(gives.over)
	}
	s.open[browser] = append(s.open[browser], t)
	return t, true
}

func (s *streams) leave(t *turn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count--
	s.open[t.browser] = slices.DeleteFunc(s.open[t.browser], func(o *turn) bool { return o == t })
	if len(s.open[t.browser]) == 0 {
		delete(s.open, t.browser)
	}
}
