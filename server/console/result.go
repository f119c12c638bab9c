package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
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
	Undone    string    // says that the statement has no effect, or may have none, although it has succeeded

	whole bool           // the statement must run to its end, however many rows it returns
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
			if r.Total++; r.Total == countedRows && !r.whole {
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
	typed, err := asTyped(session, text)
	if err != nil {
		return []*result{{Error: mistakeIn(text, err)}}
	}
	var out []*result
	tx := &transaction{session: session}
	for i, st := range all {
		r := &result{Statement: TextCell(st.Text()).Text}
		out = append(out, r)
		if err := h.run(ctx, tx, typed[i], r); err != nil && !errors.Is(err, errMost) {
			r.Error, r.Unrun = mistakeIn(text, err).orStatement(text, all[:i+1]), len(all)-1-i
			break
		}
	}
	noteSessionEnd(session, all[len(out)-1], out[len(out)-1])
	return append(out, tx.end(ctx)...)
}

// run runs one statement into its result.
func (h *worksheetHandler) run(ctx context.Context, tx *transaction, st syntax.Statement, r *result) (err error) {
	switch st := st.(type) {
	case *syntax.ExplainStatement:
		r.Plan = true
	case *syntax.Trace, *syntax.VerifyView:
		r.Wraps = true
	case *syntax.Select:
		r.Query = st.Text()
		if now, err := parser.Current(st, tx.session.Meaning()); err == nil { // an earlier statement may have set search_path
			r.Query = now.Text()
		}
	case *syntax.Project:
		if st.Verb == syntax.RehearseProject {
			r.Timeline = &timeline{}
		}
	}
	r.whole = !reads(st) || tx.session.Status() != 'I' // ending it early would undo its changes, or make its transaction fail
	began := time.Now()
	r.Tag, err = tx.execute(ctx, st, r, r.observe(st, h.sql.sqlBackend, resultOutput{r}))
	r.Took, r.Tick = time.Since(began), tx.session.Seen()
	r.readBy(tx.session)
	if r.Timeline != nil {
		r.Timeline.layOut(r.Tick)
	}
	return err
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

// subscription collects the changes of a SUBSCRIBE. The statement and the page use it concurrently.
type subscription struct {
	changes changeSelector
	turned  chan struct{} // rings after each change

	mu     sync.Mutex
	result result // without rows
	newest []Row  // the newest last
}

// update changes the subscription, and notifies the page.
func (t *subscription) update(change func()) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
	select {
	case t.turned <- struct{}{}:
	default:
	}
	return nil
}

// Schema implements pgwire.Output.
func (t *subscription) Schema(s record.Schema) error {
	return t.update(func() {
		t.changes.check(s)
		t.result.Columns = s
	})
}

// Rows implements pgwire.Output.
func (t *subscription) Rows(d *record.Delta) error {
	return t.update(func() {
		for i := max(0, d.N-windowRows); i < d.N; i++ {
			t.newest = append(t.newest, Row{Cells: Cells(d, i, 0), Trace: traceOfChange(t.changes.selector, d, i)})
		}
		t.newest, t.result.Total = t.newest[max(0, len(t.newest)-windowRows):], t.result.Total+d.N
	})
}

// Progress implements pgwire.Output.
func (t *subscription) Progress(ids.Tick) error { return nil }

// Notice implements pgwire.Output.
func (t *subscription) Notice(code, message string) error {
	return t.update(func() { _ = resultOutput{&t.result}.Notice(code, message) })
}

// current returns the result with the newest changes, the newest first.
func (t *subscription) current() *result {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.result
	for _, row := range slices.Backward(t.newest) {
		if r.Rows = append(r.Rows, row.Cells); t.changes.selector != nil {
			r.Traces = append(r.Traces, row.Trace)
		}
	}
	return &r
}

// tailSheet shows the newest changes of a subscription as they arrive.
func (h *worksheetHandler) tailSheet(ctx context.Context, w *worksheet, all []syntax.Statement, shown *shown) error {
	session, err := h.sql.beginReadOnly(ctx)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(all, func(st syntax.Statement) bool { _, is := st.(*syntax.Subscribe); return is })
	t := &subscription{result: result{Statement: TextCell(all[at].Text()).Text, Tag: "SUBSCRIBE"}, turned: make(chan struct{}, 1)}
	if len(all) > 1 {
		t.result.Notices = []string{"A subscription runs alone, so the text's other statements did not run."}
	}
	typed, err := asTyped(session, w.Text)
	if err != nil {
		session.Close()
		return err
	}
	st := typed[at].(*syntax.Subscribe)
	t.changes = h.sql.changeSelector(ctx, session, st)
	// The statement runs concurrently, so that a slow browser does not block it. It is canceled when the event stream ends.
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() {
		defer session.Close()
		if _, err := session.Execute(ctx, st, t); err != nil && ctx.Err() == nil {
			_ = t.update(func() { t.result.Error = mistakeIn(w.Text, err) })
		}
	})
	return shown.e.whenever(ctx, t.turned, func() error {
		w.Results = []*result{t.current()}
		return shown.parts(w, "results")
	})
}

// Charted reports whether the result can be shown as a chart. The changes of a subscription cannot.
func (r *result) Charted() bool { return r.chart != nil }

// ChartJSON returns the chart that suits the result.
func (r *result) ChartJSON() (string, error) {
	text, err := r.chart.Render()
	return string(text), err
}
