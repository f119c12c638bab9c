package pgcatalog

import (
	"context"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// Metrics is a Source that evaluates PromQL.
type Metrics interface {
	// PromQL returns the rows of the table function as a JSON array, and the warnings about them. times are its further arguments, in microseconds.
	PromQL(ctx context.Context, who access.Identity, query string, times []int64) (rows []byte, warnings []string, err error)
}

// maxWarnings bounds the warnings of a statement's calls.
const maxWarnings = 10

// Warnings returns those of the calls of promql() so far.
func (c *Catalog) Warnings() []string { return c.warnings }

// addPromQL declares the function. It is volatile so that planning never evaluates it.
func addPromQL(f map[string]function) {
	f[syntax.PromQLFunction] = function{
		result: pgtype.JSONBOID, args: []uint32{textOID, pgtype.TimestamptzOID, pgtype.TimestamptzOID, pgtype.IntervalOID}, least: 1, most: 4, volatile: true,
		call: func(*execution, []Value) (Value, error) {
			return nil, fault.SQL(fault.Unsupported, "0A000", "promql() is supported only in FROM")
		},
	}
}

// FunctionsIn is Function for a query that runs until ctx ends.
func (c *Catalog) FunctionsIn(ctx context.Context) func(name string) func([]record.Value) (record.Value, error) {
	return func(name string) func([]record.Value) (record.Value, error) {
		if name != syntax.PromQLFunction {
			return c.Function(name)
		}
		var last []record.Value
		var rows record.Value
		return func(args []record.Value) (_ record.Value, err error) {
			if !reflect.DeepEqual(args, last) { // a join may call it for each row of its other side
				if rows, err = c.promQL(ctx, args); err == nil {
					last = slices.Clone(args)
					last[0].Bytes = slices.Clone(args[0].Bytes)
				}
			}
			return rows, err
		}
	}
}

func (c *Catalog) promQL(ctx context.Context, args []record.Value) (record.Value, error) {
	if slices.ContainsFunc(args, func(v record.Value) bool { return v.Null }) {
		return record.Value{Type: record.JSONB, Null: true}, nil
	}
	var times []int64
	for _, v := range args[1:] {
		if v.Type == record.IntervalT {
			v.Int = int64(min(float64(v.Interval.Micros)+(30*float64(v.Interval.Months)+float64(v.Interval.Days))*record.MicrosPerDay, 1<<62))
		}
		times = append(times, v.Int)
	}
	if len(times) == 0 {
		times = append(times, record.Infinity)
	}
	_, who, _ := c.src.(Rights).Rights()
	text, warnings, err := c.src.(Metrics).PromQL(ctx, who, string(args[0].Bytes), times)
	if err != nil {
		return record.Value{}, err
	}
	for _, w := range warnings {
		if len(c.warnings) < maxWarnings && !slices.Contains(c.warnings, w) {
			c.warnings = append(c.warnings, w)
		}
	}
	return record.ParseText(record.JSONB, string(text))
}
