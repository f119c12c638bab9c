package queuesql

import (
	"context"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// Describe returns the parameters and the columns of RECEIVE, a report or a change of jobs. given has the types that the client has declared.
func (ex *Executor) Describe(ctx context.Context, st syntax.Statement, given []record.Type) (*compile.Description, error) {
	d := &compile.Description{}
	expect := func(t record.Type, operands ...*syntax.Operand) {
		for _, o := range operands {
			if o == nil || o.Parameter == 0 {
				continue
			}
			for len(d.Params) < o.Parameter {
				d.Params = append(d.Params, record.Field{Type: record.Text})
			}
			if d.Params[o.Parameter-1].Type = t; o.Array && t == record.Text {
				d.Params[o.Parameter-1].Type = record.ArrayOf(t)
			}
			if o.Parameter <= len(given) && given[o.Parameter-1] != record.Unknown {
				d.Params[o.Parameter-1].Type = given[o.Parameter-1]
			}
		}
	}
	switch st := st.(type) {
	case *syntax.Receive:
		q, c, err := ex.find(ctx, st.Queue)
		if err != nil {
			return nil, err
		}
		expect(record.BigInt, st.Count)
		expect(record.IntervalT, st.Wait)
		columns, err := receivedColumnsOf(st, c.Streams[ids.StreamID(q.Stream)])
		d.Output = columns.output
		return d, err
	case *syntax.ChangeJobs:
		_, c, err := ex.find(ctx, st.Queue)
		if err != nil {
			return nil, err
		}
		rows, err := resolve.Plan(ctx, ex.Names, func(names sql.Catalog) (*compile.Description, error) {
			return compile.Prepare(selection(c, st), given, resolve.DenyingRows(names))
		})
		if err != nil {
			return nil, err
		}
		d.Params = rows.Params
	case *syntax.ReportJobs:
		expect(record.Text, st.Receipts...)
		expect(record.Text, st.Reason)
		expect(record.IntervalT, st.Duration)
	}
	return d, nil
}

// textOf returns the value of an operand as text.
func textOf(st *syntax.Base, o *syntax.Operand) (string, error) {
	switch {
	case o.Parameter == 0:
		return o.Text, nil
	case o.Parameter > len(st.Params):
		return "", st.Src.Fail(o.Pos(), "42P02", "", "there is no parameter $%d", o.Parameter)
	}
	v := st.Params[o.Parameter-1]
	switch {
	case v.Null:
		return "", st.Src.Fail(o.Pos(), "22004", "", "parameter $%d must not be NULL", o.Parameter)
	case v.Type == record.Unknown:
		return string(v.Bytes), nil
	}
	return string(record.AppendTextValue(nil, v)), nil
}

// maxDuration bounds every delay and timeout, so that no sum of times overflows.
const maxDuration = 3650 * 24 * time.Hour

// durationOf returns the value of an operand in microseconds.
func durationOf(st *syntax.Base, o *syntax.Operand) (int64, error) {
	text, err := textOf(st, o)
	if err != nil {
		return 0, err
	}
	us, err := st.Src.Duration(o.Pos(), text)
	if us > maxDuration.Microseconds() {
		return 0, st.Src.Fail(o.Pos(), syntax.StateParameter, "", "interval %q exceeds the limit of %s", text, syntax.DurationText(maxDuration.Microseconds()))
	}
	return us, err
}

// countOf returns the value of an operand, which must be between 1 and most.
func countOf(st *syntax.Base, o *syntax.Operand, what string, most int) (int, error) {
	text, err := textOf(st, o)
	if err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, st.Src.Fail(o.Pos(), syntax.StateParameter, "", "%s must be an integer from 1 to %d, not %q", what, most, syntax.Shorten(text))
	}
	return n, nil
}
