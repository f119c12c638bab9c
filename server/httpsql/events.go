package httpsql

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/fanout"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/record"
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

// serveEvents serves GET /subscribe/NAME and GET /subscribe.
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
		subs, err := s.plan(r, req)
		if err != nil {
			return err
		}
		out.begin(req, subs)
		if req.after == 0 && !req.noSnapshot {
			out.written = time.Now() // the snapshot comes first and carries the tick
		}
		err = s.follow(r.Context(), subs, out)
		lost := slices.Contains([]string{views.ReasonTickNotRetained, partition.ReasonRemoved, subscribe.ReasonColumnsChanged}, asFault(err).Reason)
		if !lost || out.inEvent || out.reset {
			return err
		}
		out.reset, req.after = true, 0
	}
}

func (s *Server) plan(r *http.Request, req *subscribeRequest) (subs []*session.Subscription, _ error) {
	sess, err := s.session(r)
	if err != nil {
		return nil, err
	}
	defer sess.Close()
	if err := setConsistency(r.Context(), sess, req.consistency); err != nil {
		return nil, err
	}
	for _, view := range req.views {
		parsed, err := sess.Parse(req.statement(view, sess.Meaning().HasSchema), false, nil)
		if err != nil {
			return nil, withoutPlace(err)
		}
		sub, err := session.Subscribe(r.Context(), sess, compile.WithValues(parsed[0], view.values).(*syntax.Subscribe))
		if err != nil {
			return nil, withoutPlace(err)
		}
		subs = append(subs, sub)
	}
	return subs, nil
}

func (s *Server) follow(ctx context.Context, subs []*session.Subscription, out *eventStream) error {
	if len(subs) == 1 { // it needs no further goroutines
		return subs[0].Run(ctx, out)
	}
	var runs []func(context.Context, fanout.Subscriber) error
	for _, sub := range subs {
		runs = append(runs, sub.Run)
	}
	return fanout.Together(ctx, s.cfg.Scope, runs, out)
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
	views   []eventView
	current int    // in views
	columns []byte // a field for the next event
	buf     []byte
	started bool      // the response header has been sent
	inEvent bool      // an event has been begun and not terminated
	changes int       // in the current event
	reset   bool      // the next event must be preceded by a reset
	written time.Time // of the last write
}

// eventView encodes the changes of one relation.
type eventView struct {
	label   string // a field of each change
	rows    rowEncoder
	warning func() string
}

// begin prepares the stream for the subscriptions of a request.
func (e *eventStream) begin(req *subscribeRequest, subs []*session.Subscription) {
	e.views, e.written = nil, time.Time{}
	var columns []string
	for i, sub := range subs {
		view := eventView{rows: newRowEncoder(sub.Columns, req.quoted), warning: sub.Warning}
		if label := req.views[i].label; label != "" {
			view.label = fmt.Sprintf(`,"view":%s`, appendString(nil, label))
			columns = append(columns, fmt.Sprintf("%s:%s", appendString(nil, label), view.rows.appendColumns(nil)))
		}
		e.views = append(e.views, view)
	}
	if columns != nil {
		e.columns = fmt.Appendf(nil, `,"columns":{%s}`, strings.Join(columns, ","))
	}
}

// Select implements fanout.GroupSubscriber.
func (e *eventStream) Select(index int) { e.current = index }

// Change implements fanout.Subscriber.
func (e *eventStream) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if !e.inEvent {
		e.appendReset()
		e.appendID(tick)
		e.buf = append(strconv.AppendUint(append(e.buf, `data: {"tick":`...), uint64(tick), 10), `,"changes":[`...)
		e.inEvent, e.changes = true, 0
	}
	view := &e.views[e.current]
	for i := 0; rows != nil && i < rows.N; i++ {
		if e.changes++; e.changes > 1 {
			e.buf = append(e.buf, ',')
		}
		e.buf = strconv.AppendInt(append(e.buf, `{"weight":`...), rows.Weight(i), 10)
		e.buf = append(view.rows.append(append(append(e.buf, view.label...), `,"row":`...), rows, i), '}')
		if len(e.buf) >= writeBytes {
			if err := e.flush(); err != nil {
				return err
			}
		}
	}
	if !last {
		return nil
	}
	e.buf, e.columns = append(append(e.buf, ']'), e.columns...), nil
	for i := range e.views {
		if text := e.views[i].warning(); text != "" {
			e.buf = appendString(append(e.buf, `,"warning":`...), text)
			break
		}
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
