package postgres

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/readback"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// comparedTable is a temporary table like that of a batch. Instead of gone, it has the text of each value as it was sent, and the number of the row.
const comparedTable = "pg_temp._millrace_compared"

// read runs fn in a transaction that is rolled back, unless the target does not exist.
func (s *sink) read(ctx context.Context, fn func(to *statements) error) (err error) {
	if s.conn == nil {
		if s.conn, err = dial(ctx, s.cfg); err != nil {
			return err
		}
	}
	t, err := s.conn.findTable(ctx, s.table)
	if err != nil || t == nil {
		return err
	}
	if err := t.fits(s.spec.Columns, s.spec.Key); err != nil {
		return err
	}
	to := newStatements(t, s.spec)
	if to.claims, err = s.findClaims(ctx, to, false); err != nil {
		return err
	}
	defer s.rollback(ctx)
	if err = s.conn.run(ctx, begin); err == nil {
		err = fn(to)
	}
	return explain(err, "cannot read table %s", to.table)
}

// keyText is the readable key of a row t.
func (s *statements) keyText() string {
	if len(s.key) == 1 {
		return s.eachKey("coalesce(t.%[1]s::text, 'NULL')", "")
	}
	return "ROW(" + s.eachKey("t.%[1]s", ", ") + ")::text"
}

// Keys implements connect.Comparer. It omits the rows of other sinks.
func (s *sink) Keys(ctx context.Context, fn func(key string) error) error {
	var rejected error
	err := s.read(ctx, func(to *statements) error {
		return s.conn.each(ctx, fmt.Sprintf("SELECT %s FROM %s t WHERE %s", to.keyText(), to.target.rows(), to.claims.notForeign()), nil, func(row [][]byte) error {
			rejected = fn(string(row[0]))
			return rejected
		})
	})
	if rejected != nil {
		return rejected
	}
	return err
}

// Compare implements connect.Comparer. The server converts the rows to the target's types, as it does for Write. That alone would repeat a mistake
// of the encoder, so each value is also read back.
func (s *sink) Compare(ctx context.Context, rows []connect.Change) ([]connect.Comparison, error) {
	results := make([]connect.Comparison, len(rows))
	if len(rows) == 0 {
		return results, nil
	}
	return results, s.read(ctx, func(to *statements) error {
		sent, read := to.readbackColumns()
		if err := s.conn.run(ctx, fmt.Sprintf("CREATE TEMPORARY TABLE %s AS SELECT %s, 0 AS n FROM %s WITH NO DATA", comparedTable, to.staged()+sent, to.table)); err != nil {
			return err
		}
		refused := make([]bool, len(rows))
		if err := s.stage(ctx, to, rows, 0, refused); err != nil {
			return err
		}
		equal := []string{"true"}
		for i, f := range to.columns {
			if !slices.Contains(to.key, i) {
				equal = append(equal, fmt.Sprintf(sameText, quote(f.Name), fmt.Sprint("c", i)))
			}
		}
		query := fmt.Sprintf("SELECT s.n, %s, %s FROM %s s, %s t WHERE ", strings.Join(equal, " AND "), to.keyText()+read, comparedTable, to.target.rows())
		found, err := s.conn.query(ctx, query+to.sameKey()+" UNION ALL "+query+to.sameNullKey())
		for _, row := range found {
			n, ok := parseUint32(row[0])
			if !ok || int(n) >= len(rows) {
				return fault.New(fault.Internal, "the server returned the invalid row number %q", row[0])
			}
			results[n] = connect.Comparison{Found: true, Equal: string(row[1]) == "t" && !refused[n] && to.means(row[3:], rows[n].Row), Key: string(row[2])}
		}
		return err
	})
}

// readbackColumns returns the additional columns of comparedTable, and the expressions that are read back. A column that stores its values unchanged is read
// from the target. For a column that converts or rounds them, the text is read from which the server has computed the expected value.
func (s *statements) readbackColumns() (sent, read string) {
	for i, f := range s.columns {
		c := s.target.column(f.Name)
		to := (&attribute{Type: c.typ, Array: c.category == 'A'}).field()
		sent += fmt.Sprintf(", NULL::text AS sent%d", i)
		// Unknown types are mapped to TEXT, and the stored key may be another spelling of an equal value.
		if to.Type == f.Type && holds(to, f) && (f.Type.Elem() != record.Text || c.typ == "text") && !slices.Contains(s.key, i) {
			read += ", t." + quote(f.Name)
		} else {
			read += fmt.Sprint(", s.sent", i)
		}
	}
	return sent, read
}

// means reports whether the texts of readbackColumns mean a row.
func (s *statements) means(texts [][]byte, row []record.Value) bool {
	for i, f := range s.columns {
		var same bool
		switch {
		case texts[i] == nil:
			same = row[i].Null
		case s.asJSON[i]:
			same = readback.JSON(f, row[i], texts[i])
		default:
			same = readback.Matches(f, row[i], string(texts[i]))
		}
		if !same {
			return false
		}
	}
	return true
}

// stage copies rows into comparedTable, numbered from first. Of a row that the target's types reject, it copies the key if possible.
func (s *sink) stage(ctx context.Context, to *statements, rows []connect.Change, first int, refused []bool) error {
	var text []byte
	for i := range rows {
		line := appendCopy(nil, rows[i:i+1], to.columns, to.asJSON, false)
		text = fmt.Appendf(text, "%[1]s\t%[1]s\t%[2]d\n", line[:len(line)-1], first+i)
	}
	if err := s.conn.run(ctx, "SAVEPOINT batch"); err != nil {
		return err
	}
	if _, err := s.conn.CopyFrom(ctx, bytes.NewReader(text), "COPY "+comparedTable+" FROM STDIN"); !refusesRow(err) {
		return err
	}
	if err := s.conn.run(ctx, "ROLLBACK TO SAVEPOINT batch"); err != nil {
		return err
	}
	if half := len(rows) / 2; half > 0 {
		if err := s.stage(ctx, to, rows[:half], first, refused); err != nil {
			return err
		}
		return s.stage(ctx, to, rows[half:], first+half, refused)
	}
	if refused[first] {
		return nil
	}
	refused[first] = true
	key := slices.Clone(rows[0].Row)
	for i := range key {
		if !slices.Contains(to.key, i) {
			key[i] = record.Value{Null: true}
		}
	}
	return s.stage(ctx, to, []connect.Change{{Row: key}}, first, refused)
}
