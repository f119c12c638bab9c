package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/console/chart"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// windowRows is how many rows of a result are shown.
	windowRows = 500
	// countedRows is how many are counted before the query is ended.
	countedRows = 200_000
	// maxNotices bounds the notices of a statement that are shown.
	maxNotices = 20
)

// result is what came of one statement.
type result struct {
	rowTraces
	Statement string // without its end, if it is long
	Tag       string
	Columns   record.Schema
	Rows      [][]Cell
	Total     int  // rows, of which Rows are the first
	More      bool // Total isn't all
	Notices   []string
	Error     *mistake
	Took      time.Duration
	Tick      ids.Tick  // that it was read at, or written
	Plan      bool      // lines of EXPLAIN
	Wraps     bool      // long values take several lines, as suits the records of TRACE and the details of VERIFY VIEW
	Unrun     int       // statements behind one that failed
	Query     string    // the whole text of a SELECT, which can become a panel
	Timeline  *timeline // of a rehearsal

	chart *chart.Builder // nil unless the statement is a SELECT
}

// Schema implements pgwire.Output.
func (r *result) Schema(s record.Schema) error {
	if r.Columns = s; r.Query != "" {
		r.chart = chart.NewBuilder("", s)
	}
	return nil
}

// take keeps the first rows, and counts them all.
func (r *result) take(d *record.Delta) error {
	if r.chart != nil {
		r.chart.Add(d)
	}
	if r.Timeline != nil {
		r.Timeline.add(d)
	}
	for i := range d.N {
		for range d.Weight(i) {
			if len(r.Rows) < windowRows {
				r.Rows = append(r.Rows, Cells(d, i, 0))
				r.addTrace(d, i)
			}
			if r.Total++; r.Total == countedRows {
				r.More = true
				return errMost
			}
		}
	}
	return nil
}

// resultOutput is a result as a statement's output.
type resultOutput struct{ *result }

// Rows implements pgwire.Output.
func (o resultOutput) Rows(d *record.Delta) error { return o.take(d) }

// Progress implements pgwire.Output.
func (o resultOutput) Progress(ids.Tick) error { return nil }

// Notice implements pgwire.Output.
func (o resultOutput) Notice(_, message string) error {
	if len(o.Notices) < maxNotices {
		o.Notices = append(o.Notices, message)
	}
	return nil
}

// At is the result's tick as a time.
func (r *result) At() time.Time { return time.UnixMicro(int64(r.Tick)) }

// runAll runs the statements of a text one after the other in a session, up to the first that fails.
func (h *worksheetHandler) runAll(ctx context.Context, text string, all []syntax.Statement, reading bool) []*result {
	begin := h.sql.Begin
	if reading {
		begin = h.sql.beginReadOnly
	}
	session, err := begin(ctx)
	if err != nil {
		return []*result{{Error: &mistake{Text: err.Error()}}}
	}
	defer session.Close()
	var out []*result
	for i, st := range all {
		r := &result{Statement: TextCell(st.Text()).Text}
		_, r.Plan = st.(*syntax.ExplainStatement)
		switch st.(type) {
		case *syntax.Trace, *syntax.VerifyView:
			r.Wraps = true
		case *syntax.Select:
			r.Query = st.Text()
		}
		if p, ok := st.(*syntax.Project); ok && p.Verb == syntax.RehearseProject {
			r.Timeline = &timeline{}
		}
		began := time.Now()
		r.Tag, err = session.Execute(ctx, st, r.observe(st, h.sql.sqlBackend, resultOutput{r}))
		r.Took, r.Tick = time.Since(began), session.Seen()
		r.readBy(session)
		if r.Timeline != nil {
			r.Timeline.layOut(r.Tick)
		}
		out = append(out, r)
		if err != nil && !errors.Is(err, errMost) {
			r.Error, r.Unrun = mistakeIn(text, err).orStatement(text, all[:i+1]), len(all)-1-i
			break
		}
	}
	return out
}

func asFault(err error) *fault.Error {
	var f *fault.Error
	errors.As(err, &f)
	return f
}

// errChanged ends a subscription that only waits for a change.
var errChanged = errors.New("something has changed")

// alarm is the output of a subscription of which only the first change matters.
type alarm struct{ pgwire.Output }

// Schema implements pgwire.Output.
func (alarm) Schema(record.Schema) error { return nil }

// Rows implements pgwire.Output.
func (alarm) Rows(*record.Delta) error { return errChanged }

// Progress implements pgwire.Output.
func (alarm) Progress(ids.Tick) error { return nil }

// firstChange returns when a view has changed after a tick, or when the subscription fails.
func (h *worksheetHandler) firstChange(ctx context.Context, view string, after ids.Tick) {
	all, err := parser.Parse(fmt.Sprintf("SUBSCRIBE TO %s AFTER TICK %d", quoteName(view), after))
	if err != nil {
		return
	}
	session, err := h.sql.Begin(ctx)
	if err != nil {
		return
	}
	defer session.Close()
	_, _ = session.Execute(ctx, all[0], alarm{}) // after an error, the query runs again and reports it
}

// subscription collects the changes of a SUBSCRIBE between two looks of its page.
type subscription struct {
	*result
	changes changeSelector
	turned  chan struct{}
	fresh   chan []Row // a buffer of one: what has come since it was taken
}

// Schema implements pgwire.Output.
func (t *subscription) Schema(s record.Schema) error {
	t.changes.check(s)
	return t.result.Schema(s)
}

// Rows implements pgwire.Output.
func (t *subscription) Rows(d *record.Delta) error {
	var more []Row
	for i := max(0, d.N-windowRows); i < d.N; i++ {
		more = append(more, Row{Cells: Cells(d, i, 0), Trace: traceOfChange(t.changes.selector, d, i)})
	}
	select {
	case old := <-t.fresh:
		more = append(old, more...)
	default:
	}
	t.fresh <- more[max(0, len(more)-windowRows):]
	select {
	case t.turned <- struct{}{}:
	default:
	}
	return nil
}

// Progress implements pgwire.Output.
func (t *subscription) Progress(ids.Tick) error { return nil }

// Notice implements pgwire.Output.
func (t *subscription) Notice(string, string) error { return nil }

// tailSheet shows the newest changes of a subscription as they arrive.
func (h *worksheetHandler) tailSheet(ctx context.Context, w *worksheet, all []syntax.Statement, shown *shown) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	session, err := h.sql.beginReadOnly(ctx)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(all, func(st syntax.Statement) bool { _, is := st.(*syntax.Subscribe); return is })
	t := &subscription{result: &result{}, turned: make(chan struct{}, 1), fresh: make(chan []Row, 1)}
	t.changes = h.sql.changeSelector(ctx, session, all[at].(*syntax.Subscribe))
	ended := make(chan error, 1)
	// The statement runs concurrently, so that a slow browser does not block it. It is canceled when the event stream ends.
	go func() {
		_, err := session.Execute(ctx, all[at], t)
		session.Close()
		ended <- err
		select {
		case t.turned <- struct{}{}:
		default:
		}
	}()
	view := &result{Statement: TextCell(all[at].Text()).Text, Tag: "SUBSCRIBE"}
	w.Results = []*result{view}
	var newest []Row
	err = shown.e.whenever(ctx, t.turned, func() error {
		select {
		case more := <-t.fresh:
			view.Total += len(more)
			slices.Reverse(more)
			newest = append(more, newest...)
			newest = newest[:min(len(newest), windowRows)]
			view.Columns, view.Rows, view.Traces = t.Columns, nil, nil
			for _, row := range newest {
				if view.Rows = append(view.Rows, row.Cells); t.changes.selector != nil {
					view.Traces = append(view.Traces, row.Trace)
				}
			}
		default:
		}
		select {
		case err := <-ended:
			if err != nil {
				view.Error = mistakeIn(w.Text, err)
			}
		default:
		}
		return shown.parts(w, "results")
	})
	return err
}

// Charted reports whether the result can be shown as a chart. The changes of a subscription cannot.
func (r *result) Charted() bool { return r.chart != nil }

// ChartJSON returns the chart that suits the result.
func (r *result) ChartJSON() (string, error) {
	text, err := r.chart.Render()
	return string(text), err
}
