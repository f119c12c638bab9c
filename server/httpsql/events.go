package httpsql

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// keepAlive is the silence after which a subscriber receives the current tick. That keeps proxies from closing the connection, and keeps the
// client's Last-Event-ID among the retained ticks while its rows do not change.
const keepAlive = 9 * time.Second

// keptBytes bounds the buffer that a subscriber keeps between events.
const keptBytes = 1 << 10

// subscribeRequest is the content of GET /subscribe/NAME.
type subscribeRequest struct {
	name       string
	columns    []string // each must equal the value at the same index
	values     []record.Value
	after      uint64
	noSnapshot bool
	quoted     bool
}

func parseSubscribe(name, rawQuery, lastEventID string, byJWT bool) (*subscribeRequest, error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil { // its text may quote a token
		return nil, fault.New(fault.Invalid, "the URL's query string is malformed; percent-encode the names and values")
	}
	if lastEventID != "" { // a browser reconnects with the original URL, so the header takes precedence
		query.Set("_after", lastEventID)
	}
	req := &subscribeRequest{name: name}
	for _, key := range slices.Sorted(maps.Keys(query)) {
		value := query.Get(key)
		switch {
		case len(query[key]) > 1:
			err = fault.New(fault.Invalid, "parameter %q is specified more than once", key)
		case auth.IsTokenParameter(key, value, byJWT):
		case key == "_after":
			if req.after, err = strconv.ParseUint(value, 10, 63); err != nil {
				err = fault.New(fault.Invalid, "Last-Event-ID or _after is not a tick; use the id of an event")
			}
		case key == "_snapshot":
			if req.noSnapshot = value == "false"; value != "true" && value != "false" {
				err = fault.New(fault.Invalid, "_snapshot must be true or false")
			}
		case key == "_numbers":
			req.quoted, err = parseNumbers(value)
		default:
			var v record.Value
			v, err = untyped(value)
			req.columns, req.values = append(req.columns, key), append(req.values, v)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, name := range append([]string{name}, req.columns...) {
		if name == "" || !utf8.ValidString(name) || strings.ContainsRune(name, 0) {
			return nil, fault.SQL(fault.Invalid, "42602", "%q is not a valid name", name)
		}
	}
	return req, nil
}

// statement returns the request as SQL, with a parameter for each value.
func (req *subscribeRequest) statement(hasSchema func(string) bool) string {
	quote := func(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
	text := "SUBSCRIBE TO (SELECT * FROM " + quote(req.name)
	if schema, name, ok := strings.Cut(req.name, "."); ok && hasSchema(schema) {
		text = "SUBSCRIBE TO (SELECT * FROM " + quote(schema) + "." + quote(name)
	}
	word := "WHERE"
	for i, column := range req.columns {
		text += fmt.Sprintf(" %s %s = $%d", word, quote(column), i+1)
		word = "AND"
	}
	return fmt.Sprintf("%s) WITH (snapshot = %t) AFTER TICK %d", text, !req.noSnapshot, req.after)
}

// serveEvents serves GET /subscribe/NAME.
func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet { // the pattern also matches HEAD
		w.Header().Set("Allow", http.MethodGet)
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	s.serveDetached(w, r, s.sendEvents)
}

// sendEvents sends a subscription's events and then its error. It returns false if the response must be aborted.
func (s *Server) sendEvents(w http.ResponseWriter, r *http.Request) bool {
	out := &eventStream{w: w}
	err := s.cfg.Scope.Guarded(func() error { return s.subscribe(r, out) })()
	// EventSource reconnects after a response that has ended, but gives up after an error status.
	reconnects := fault.Retryable(err) && (r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Mode") != "" || r.Referer() != "")
	switch {
	case !out.started && !reconnects:
		fail(w, err)
	case out.inEvent || errors.Is(err, errGone): // a client discards an event that is not terminated
		return false
	default:
		out.buf = fmt.Appendf(out.buf, "event: error\ndata: %s\n\n", errorJSON(err))
		return out.flush() == nil
	}
	return true
}

// subscribe sends events until an error occurs. It starts again when the client's rows cannot be brought up to date with changes.
func (s *Server) subscribe(r *http.Request, out *eventStream) error {
	r, err := s.admit(out.w, r)
	if err != nil {
		return err
	}
	req, err := parseSubscribe(r.PathValue("name"), r.URL.RawQuery, r.Header.Get("Last-Event-ID"), access.From(r.Context()).How == access.ByJWT)
	if err != nil {
		return err
	}
	for {
		sub, err := s.plan(r, req)
		if err != nil {
			return err
		}
		out.rows, out.warning, out.written = newRowEncoder(sub.Columns, req.quoted), sub.Warning, time.Time{}
		if req.after == 0 && !req.noSnapshot {
			out.written = time.Now() // the snapshot comes first and carries the tick
		}
		err = sub.Run(r.Context(), out)
		lost := slices.Contains([]string{views.ReasonTickNotRetained, partition.ReasonRemoved, reading.ReasonColumnsChanged}, asFault(err).Reason)
		if !lost || out.inEvent || out.reset {
			return err
		}
		out.reset, req.after = true, 0
	}
}

func (s *Server) plan(r *http.Request, req *subscribeRequest) (*session.Subscription, error) {
	sess, err := s.session(r)
	if err != nil {
		return nil, err
	}
	defer sess.Close()
	parsed, err := sess.Parse(req.statement(sess.Meaning().HasSchema), false, nil)
	if err != nil {
		return nil, withoutPlace(err)
	}
	sub, err := session.Subscribe(r.Context(), sess, compile.WithValues(parsed[0], req.values).(*syntax.Subscribe))
	return sub, withoutPlace(err)
}

// withoutPlace removes from an error the position in a statement that the client has not written.
func withoutPlace(err error) error {
	if err == nil || asFault(err).Place == nil {
		return err
	}
	f := *asFault(err)
	if f.Message = f.Place.Message; f.Place.Hint != "" {
		f.Message += "; " + f.Place.Hint
	}
	f.Place = nil
	return &f
}

var errGone = errors.New("the client has disconnected or stopped reading")

// eventStream writes each tick as one event. It sends the response header with the first event, so that an earlier error can have its own status.
type eventStream struct {
	w       http.ResponseWriter
	rows    rowEncoder
	warning func() string
	buf     []byte
	started bool      // the response header has been sent
	inEvent bool      // an event has been begun and not terminated
	changes int       // in the current event
	reset   bool      // the next event must be preceded by a reset
	written time.Time // of the last write
}

// Change implements fanout.Subscriber.
func (e *eventStream) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if !e.inEvent {
		e.appendReset()
		e.appendID(tick)
		e.buf = append(strconv.AppendUint(append(e.buf, `data: {"tick":`...), uint64(tick), 10), `,"changes":[`...)
		e.inEvent, e.changes = true, 0
	}
	for i := 0; rows != nil && i < rows.N; i++ {
		if e.changes++; e.changes > 1 {
			e.buf = append(e.buf, ',')
		}
		e.buf = strconv.AppendInt(append(e.buf, `{"weight":`...), rows.Weight(i), 10)
		e.buf = append(e.rows.append(append(e.buf, `,"row":`...), rows, i), '}')
		if len(e.buf) >= writeBytes {
			if err := e.flush(); err != nil {
				return err
			}
		}
	}
	if !last {
		return nil
	}
	e.buf = append(e.buf, ']')
	if text := e.warning(); text != "" {
		quoted, _ := json.Marshal(text) // a string cannot fail
		e.buf = append(append(e.buf, `,"warning":`...), quoted...)
	}
	e.buf, e.inEvent = append(e.buf, "}\n\n"...), false
	return e.flush()
}

// Progress implements fanout.Subscriber. An id without data sets the client's Last-Event-ID, but is not dispatched as an event.
func (e *eventStream) Progress(tick ids.Tick) error {
	if time.Since(e.written) < keepAlive {
		return nil
	}
	e.appendReset()
	e.appendID(tick)
	e.buf = append(e.buf, '\n')
	return e.flush()
}

func (e *eventStream) appendID(tick ids.Tick) {
	e.buf = append(strconv.AppendUint(append(e.buf, "id: "...), uint64(tick), 10), '\n')
}

func (e *eventStream) appendReset() {
	if e.reset {
		e.buf, e.reset = append(e.buf, "event: reset\ndata: {}\n\n"...), false
	}
}

func (e *eventStream) flush() error {
	if !e.started {
		e.started = true
		e.w.Header().Set("Content-Type", "text/event-stream")
		e.w.Header().Set("X-Accel-Buffering", "no") // keeps nginx from holding events back
	}
	if write(e.w, e.buf) != nil {
		return errGone
	}
	if e.buf, e.written = e.buf[:0], time.Now(); !e.inEvent && cap(e.buf) > keptBytes {
		e.buf = nil
	}
	return nil
}
