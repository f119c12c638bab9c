package cassandra

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/big"
	"strings"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// lookups is the number of rows that Compare reads at the same time.
const lookups = 32

// pageCells bounds the cells of a page. Each NULL is a tombstone, even in a column that is not selected, and by default a read fails at 100,000 of them.
const pageCells = 20_000

// cell is a value in the encoding of the native protocol, which compares exactly and needs no Go type.
type cell struct {
	info gocql.TypeInfo
	data []byte // nil for NULL
}

// UnmarshalCQL implements gocql.Unmarshaler.
func (c *cell) UnmarshalCQL(info gocql.TypeInfo, data []byte) error {
	c.info, c.data = info, bytes.Clone(data)
	return nil
}

// MarshalCQL implements gocql.Marshaler.
func (c cell) MarshalCQL(gocql.TypeInfo) ([]byte, error) { return c.data, nil }

// newCells returns cells and the arguments that make Scan fill them.
func newCells(n int) (cells []cell, targets []any) {
	cells = make([]cell, n)
	for i := range cells {
		targets = append(targets, &cells[i])
	}
	return cells, targets
}

// query returns a query that reads.
func (s *sink) query(statement string, values ...any) *gocql.Query {
	q := s.session.Query(statement, values...)
	if level := s.spec.Options.Text("consistency"); level == "any" || level == "each_quorum" { // these are for writes only
		q.Consistency(gocql.LocalQuorum)
	}
	return q
}

// keyAsJSON returns the select list for the text of a row's key.
func (t *table) keyAsJSON() string { return "toJson(" + t.names(t.key, ")", ", toJson(") }

// keyText joins the cells of keyAsJSON. It normalizes decimals, because a lookup returns the key as it was asked for, while a scan returns it as it is stored.
func (t *table) keyText(cells []cell) string {
	parts := make([]string, len(cells))
	for i, c := range cells {
		if parts[i] = string(c.data); t.columns[t.key[i]].Type != record.Numeric {
			continue
		}
		if n, ok := new(big.Rat).SetString(parts[i]); ok {
			digits, _ := n.FloatPrec()
			parts[i] = n.FloatString(digits)
		}
	}
	return strings.Join(parts, ",")
}

// describeIfExists describes the table, and returns false if it does not exist.
func (s *sink) describeIfExists(ctx context.Context) (bool, error) {
	if s.table != nil {
		return true, nil
	}
	if id, err := s.Identity(ctx); err != nil || id == "" {
		return false, err
	}
	return true, s.describe(ctx)
}

// Compare implements connect.Comparer.
func (s *sink) Compare(ctx context.Context, rows []connect.Change) ([]connect.Comparison, error) {
	results := make([]connect.Comparison, len(rows))
	if len(rows) == 0 {
		return results, nil
	}
	if exists, err := s.describeIfExists(ctx); err != nil || !exists {
		return results, err
	}
	t := s.table
	statement := fmt.Sprintf("SELECT %s, %s FROM %s WHERE %s", t.names(t.all, "", ", "), t.keyAsJSON(), t.name, t.names(t.key, " = ?", " AND "))
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(lookups)
	for i := range rows {
		all.Go(func() (err error) {
			results[i], err = s.compare(ctx, statement, &rows[i])
			return err
		})
	}
	return results, all.Wait()
}

func (s *sink) compare(ctx context.Context, statement string, row *connect.Change) (connect.Comparison, error) {
	t := s.table
	key, err := t.values(row, t.key)
	if err != nil {
		return connect.Comparison{}, nil // the table cannot have this key
	}
	cells, targets := newCells(len(t.all) + len(t.key))
	if err := s.query(statement, key...).ScanContext(ctx, targets...); errors.Is(err, gocql.ErrNotFound) || err != nil && classify(err) == refused {
		return connect.Comparison{}, nil
	} else if err != nil {
		return connect.Comparison{}, explain(err, "cannot read %s", t.name)
	}
	result := connect.Comparison{Found: true, Equal: true, Key: t.keyText(cells[len(t.all):])}
	for i, v := range row.Row {
		result.Equal = result.Equal && (v.Null && t.unset || cells[i].holds(t.columns[i].Field, v))
	}
	return result, nil
}

// Keys implements connect.Comparer.
func (s *sink) Keys(ctx context.Context, fn func(key string) error) error {
	if exists, err := s.describeIfExists(ctx); err != nil || !exists {
		return err
	}
	return s.scanKeys(ctx, s.table.keyAsJSON(), func(key []cell) error { return fn(s.table.keyText(key)) })
}

// scanKeys calls fn for each row, with one selected cell for each key column. The slice is reused.
func (s *sink) scanKeys(ctx context.Context, selected string, fn func([]cell) error) error {
	statement := fmt.Sprintf("SELECT %s FROM %s", selected, s.table.name)
	cells, targets := newCells(len(s.table.key))
	var state []byte
	for size := max(pageCells/max(len(s.table.columns), 4), 1); ; {
		page := s.query(statement).PageSize(size).PageState(state).IterContext(ctx)
		next := bytes.Clone(page.PageState())
		for page.Scan(targets...) {
			if err := fn(cells); err != nil {
				return errors.Join(err, page.Close())
			}
		}
		connect.Advanced(ctx)
		switch err := page.Close(); {
		case tooManyTombstones(err) && size > 1: // deleted rows and the columns of other applications count too
			size = max(size/8, 1)
		case err != nil || len(next) == 0:
			return explain(err, "cannot read %s", s.table.name)
		default:
			state = next
		}
	}
}
