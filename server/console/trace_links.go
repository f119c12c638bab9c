package console

import (
	"context"
	"net/url"
	"strconv"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/console/graph"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
)

// changeColumns is the number of columns, _tick and _weight, that precede a view's own in a subscription.
const changeColumns = 2

// rowTrace identifies a row of a materialized view or alert for the page that traces it.
type rowTrace struct {
	View, Where string
	Tick        ids.Tick // at which the row existed; 0 if unknown
}

// traceOf returns the identity of a row, or nil if the selector is nil or cannot describe the row.
func traceOf(s *deparse.RowSelector, columns []record.Column, row int) *rowTrace {
	where, ok := s.Condition(columns, row)
	if !ok {
		return nil
	}
	return &rowTrace{View: s.View, Where: where, Tick: ids.Tick(s.AsOf)}
}

// traceOfChange is traceOf for a row of a subscription. A removed row is traced at the last tick at which it existed.
func traceOfChange(s *deparse.RowSelector, d *record.Delta, row int) *rowTrace {
	if s == nil || d.Cols[1].Ints[row] == 0 { // a progress row has the weight 0
		return nil
	}
	t, tick := traceOf(s, d.Cols[changeColumns:], row), d.Cols[0].Ints[row]
	if d.Cols[1].Ints[row] < 0 {
		tick--
	}
	t.readAt(ids.Tick(tick))
	return t
}

// readAt sets the tick, unless t is nil or its query names one.
func (t *rowTrace) readAt(tick ids.Tick) {
	if t != nil && t.Tick == 0 {
		t.Tick = tick
	}
}

// Link returns the address of the page that traces the row. It is empty if t is nil.
func (t *rowTrace) Link() string {
	if t == nil {
		return ""
	}
	query := url.Values{"where": {t.Where}}
	if t.Tick > 0 {
		query.Set("tick", strconv.FormatUint(uint64(t.Tick), 10))
	}
	return "/views/" + graph.PathOf(t.View) + "/trace?" + query.Encode()
}

// rowTraces collects the identities of a query's rows. It is embedded in results, and does nothing unless they are rows of one view.
type rowTraces struct {
	Traces []*rowTrace // one for each row that is shown; empty if the rows cannot be traced

	selector *deparse.RowSelector
}

// observe returns an output for a statement that also learns where the rows of out come from.
func (t *rowTraces) observe(st syntax.Statement, backend sqlBackend, out pgwire.Output) pgwire.Output {
	query, ok := st.(*syntax.Select)
	if !ok {
		return out
	}
	return originsOutput{out, func(origins []plan.Origin) { t.selector = deparse.SelectorOfQuery(query, origins, backend.ViewByID) }}
}

// originsOutput passes the origins of a result's columns to a function.
type originsOutput struct {
	pgwire.Output
	receive func([]plan.Origin)
}

// Origins implements pgwire.Originated.
func (o originsOutput) Origins(origins []plan.Origin) { o.receive(origins) }

func (t *rowTraces) addTrace(d *record.Delta, row int) {
	if t.selector != nil {
		t.Traces = append(t.Traces, traceOf(t.selector, d.Cols, row))
	}
}

// readBy sets the tick of the rows, after a session has run their statement.
func (t *rowTraces) readBy(session Session) {
	for _, row := range t.Traces {
		row.readAt(session.Seen())
	}
}

// TraceAt returns the identity of a row, or nil.
func (t *rowTraces) TraceAt(row int) *rowTrace {
	if row >= len(t.Traces) {
		return nil
	}
	return t.Traces[row]
}

// changeSelector identifies the rows of a subscription.
type changeSelector struct {
	selector *deparse.RowSelector // nil if they cannot be traced
	columns  record.Schema        // for which it was made
}

// changeSelector returns the selector for the rows of a subscription. It ignores errors, which the subscription itself reports.
func (q *sqlRunner) changeSelector(ctx context.Context, session Session, st *syntax.Subscribe) changeSelector {
	query := st.Query
	if query == nil {
		all, err := q.parse("SELECT * FROM " + quoteName(st.View))
		if err != nil {
			return changeSelector{}
		}
		query = all[0].(*syntax.Select)
	}
	d, err := session.Describe(ctx, query, nil)
	if err != nil {
		return changeSelector{}
	}
	return changeSelector{deparse.SelectorOfQuery(query, d.Origins, q.ViewByID), d.Output}
}

// check gives up tracing if the subscription has other columns than expected, because its view has just been replaced.
func (c *changeSelector) check(s record.Schema) {
	same := len(s) == changeColumns+len(c.columns)
	for i := 0; same && i < len(c.columns); i++ {
		same = s[changeColumns+i].Name == c.columns[i].Name
	}
	if !same {
		c.selector = nil
	}
}
