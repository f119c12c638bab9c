package core

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

const functionFile = "testdata/functions.tsv"

// answersOf runs statements that depend on those before them: the tag, or type and values of each row, or the SQLSTATE.
func answersOf(ctx context.Context, c *pgconn.PgConn, text string) (string, error) {
	results, err := c.Exec(ctx, text).ReadAll()
	var e *pgconn.PgError
	switch {
	case errors.As(err, &e):
		return "ERROR " + e.Code, nil
	case err != nil:
		return "", fmt.Errorf("%s: %w", text, err)
	case len(results) == 0:
		return "", fmt.Errorf("%s: no answer, not even an error", text)
	}
	last := results[len(results)-1]
	if len(last.FieldDescriptions) == 0 {
		return last.CommandTag.String(), nil
	}
	var out []string
	for _, f := range last.FieldDescriptions {
		name := "?"
		if t, ok := pgtype.NewMap().TypeForOID(f.DataTypeOID); ok {
			name = t.Name
		}
		out = append(out, f.Name+" "+name)
	}
	rows := []string{strings.Join(out, ", ")}
	for _, row := range last.Rows {
		var values []string
		for _, v := range row {
			if v == nil {
				values = append(values, "NULL")
			} else {
				values = append(values, fmt.Sprintf("%q", v))
			}
		}
		rows = append(rows, strings.Join(values, ", "))
	}
	return strings.Join(rows, "; "), nil
}

// TestPostgresFunctions holds functions that somebody has made against PostgreSQL 15. The file is as that of TestPostgresExpressions, but that each line is a
// statement, which may need those before it; -oracle makes it anew, in a database without anything.
func TestPostgresFunctions(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile(functionFile)
	if err != nil {
		t.Fatal(err)
	}
	s := serve(t, "a")
	ours := pgConnect(t, s, "?timezone=UTC").PgConn()
	var pg *pgconn.PgConn
	if *oracle != "" {
		if pg, err = pgconn.Connect(t.Context(), *oracle); err != nil {
			t.Fatal(err)
		}
		defer pg.Close(context.Background())
	}
	var out strings.Builder
	differ, known, lines := 0, 0, 0
	for line := range strings.Lines(string(data)) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		got, err := answersOf(t.Context(), ours, f[0])
		if err != nil {
			t.Fatal(err)
		}
		if pg != nil {
			want, err := answersOf(t.Context(), pg, f[0])
			if err != nil {
				t.Fatal(err)
			}
			if f = []string{f[0], want}; got != want {
				f = append(f, got)
			}
			out.WriteString(strings.Join(f, "\t") + "\n")
		}
		if len(f) == 3 {
			known++
		}
		if lines++; len(f) < 2 || got != f[len(f)-1] {
			if differ++; differ <= 20 {
				t.Errorf("%s\n  gives %s\n  not   %s", f[0], got, f[len(f)-1])
			}
		}
	}
	t.Logf("%d statements, of which %d are known to differ from PostgreSQL; %d are unlike the file", lines, known, differ)
	if known > 33 {
		t.Errorf("%d statements differ from PostgreSQL, more than the 33 that did", known)
	}
	if lines < 400 {
		t.Errorf("only %d statements", lines)
	}
	if pg != nil {
		if err := os.WriteFile(functionFile, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
