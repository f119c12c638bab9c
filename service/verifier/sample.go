package verifier

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// A large view is verified a slice at a time. The slices divide all possible values of a column, and not only the stored ones, so a row that the
// view lacks belongs to one of them too.

const (
	// sliceRows is about how many rows one check compares.
	sliceRows = 100_000
	maxSlices = 1 << 16
)

// slice selects part number index of count parts.
type slice struct{ index, count uint64 }

// sampleColumn returns the column by which a view is divided, or -1. A time that bounds the input's event time is best, because the query
// then skips the other records. A key of all groupings at least limits the query's memory.
func sampleColumn(view *sql.Object) (column int, byTime bool) {
	column, best := -1, 0
	for c, field := range view.Columns {
		isTime := field.Type == record.Timestamp || field.Type == record.TimestampTZ
		// Equal values of other types can have different texts, or their text depends on a setting.
		if !isTime && field.Type != record.BigInt && field.Type != record.Text && field.Type != record.UUID {
			continue
		}
		score := 1
		if slices.Contains(view.Plan.Key, c) {
			score++
		}
		if scope, err := inherit.NewScope(view.Plan, []int{c}); err == nil {
			if score += 2; isTime && slices.ContainsFunc(scope.Scans, func(s inherit.Scan) bool { return len(s.Times) > 0 }) {
				score += 2
			}
		}
		if score > best {
			column, byTime, best = c, isTime, score
		}
	}
	return column, byTime
}

// condition returns the condition that selects a slice of a view. It is empty for the whole view.
func (s *Service) condition(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object, at slice) (string, error) {
	column, byTime := sampleColumn(view)
	if at.count <= 1 || column < 0 {
		return "", nil
	}
	field := view.Columns[column]
	name := syntax.NameText(field.Name)
	switch {
	case byTime:
		row, err := s.queryRow(ctx, c, fmt.Sprintf("SELECT min(%[1]s), max(%[1]s) FROM %[2]s WHERE %[1]s BETWEEN '0002-01-01' AND '9999-01-01'", name, syntax.NameText(view.Name)))
		if err != nil || row[0].Null {
			return "", err
		}
		return at.between(name, func(i uint64) string {
			t := time.UnixMicro(row[0].Int + (row[1].Int-row[0].Int)/int64(at.count)*int64(i)).UTC().Format(time.DateTime)
			if field.Type == record.TimestampTZ {
				t += "+00"
			}
			return syntax.Literal(t)
		}), nil
	case field.Type == record.BigInt: // an odd modulus also divides keys that are multiples of a power of two
		return at.between(fmt.Sprintf("abs(%s %% 65537)", name), func(i uint64) string { return fmt.Sprint(i * maxSlices / at.count) }), nil
	}
	return at.between("md5("+name+"::text)", func(i uint64) string { return fmt.Sprintf("'%04x'", i*maxSlices/at.count) }), nil
}

// queryRow runs a query that returns one row of numbers or times.
func (s *Service) queryRow(ctx context.Context, c *catalogcache.Snapshot, query string) (row []record.Value, err error) {
	parsed, err := parser.Parse(query)
	if err != nil {
		return nil, err
	}
	p, err := compile.PlanSelect(parsed[0].(*syntax.Select), c)
	if err != nil {
		return nil, err
	}
	l, err := s.Checker.Gateway.Readable(ctx, reading.InputsOf(p), 0, 0, s.Checker.MaxStaleness)
	if err != nil {
		return nil, err
	}
	err = s.Checker.Gateway.Query(ctx, p, l, func(d *record.Delta) error {
		for i := 0; i < len(d.Cols) && d.N > 0; i++ {
			row = append(row, d.Cols[i].Value(0))
		}
		return nil
	})
	return row, err
}

// between selects the slice's range of an expression. bound returns the start of a slice. The first and the last range are unbounded.
func (at slice) between(expr string, bound func(index uint64) string) string {
	switch at.index {
	case 0:
		return fmt.Sprintf("%[1]s < %[2]s OR %[1]s IS NULL", expr, bound(1))
	case at.count - 1:
		return fmt.Sprintf("%s >= %s", expr, bound(at.index))
	}
	return fmt.Sprintf("%[1]s >= %[2]s AND %[1]s < %[3]s", expr, bound(at.index), bound(at.index+1))
}
