package core

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// TestPostgresRows: drivers see rows as PostgreSQL's records, in the text format and in the binary one.
func TestPostgresRows(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, `CREATE TABLE t (id BIGINT PRIMARY KEY, r STRUCT<a INTEGER, b TEXT, n NUMERIC(5, 1), s STRUCT<d DATE>>, l ROW(x BIGINT)[])`)
	pgExec(t, c, `INSERT INTO t VALUES (1, ROW(7, 'a b', 1.25, ROW('2024-02-29')), ARRAY[ROW(5), NULL]), (2, NULL, NULL)`)

	const query = `SELECT r, l FROM t WHERE id = $1`
	d, err := c.Prepare(t.Context(), "q", query)
	if err != nil {
		t.Fatal(err)
	}
	if a, b := d.Fields[0].DataTypeOID, d.Fields[1].DataTypeOID; a != pgtype.RecordOID || b != pgtype.RecordArrayOID {
		t.Errorf("types %d and %d", a, b)
	}
	text := c.PgConn().ExecPrepared(t.Context(), "q", [][]byte{[]byte("1")}, nil, nil).Read()
	if got := fmt.Sprintf("%q", text.Rows); text.Err != nil || got != `[["(7,\"a b\",1.3,\"(2024-02-29)\")" "{(5),NULL}"]]` {
		t.Errorf("text %s, %v", got, text.Err)
	}

	rows, err := c.Query(t.Context(), `SELECT r FROM t ORDER BY id`, pgx.QueryResultFormats{pgx.BinaryFormatCode})
	if err != nil {
		t.Fatal(err)
	}
	got, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (string, error) {
		values, err := row.Values()
		if r, ok := values[0].([]any); ok && len(r) == 4 {
			n, err := r[2].(pgtype.Numeric).Value()
			return fmt.Sprint(r[0], r[1], n, r[3]), err
		}
		return fmt.Sprint(values...), err
	})
	if text := fmt.Sprintf("%q", got); err != nil || text != `["7a b1.3[2024-02-29 00:00:00 +0000 UTC]" "<nil>"]` {
		t.Errorf("binary %s, %v", text, err)
	}

	// A parameter is a text for the row's fields, and none can be compared with a row whose fields nobody knows.
	if _, err := c.Exec(t.Context(), `UPDATE t SET r = $1 WHERE id = 2`, `(8,x,,)`); err != nil {
		t.Fatal(err)
	}
	var id int64
	if err := c.QueryRow(t.Context(), `SELECT id FROM t WHERE r = $1`, `(8,x,,)`).Scan(&id); err != nil || id != 2 {
		t.Errorf("row %d, %v", id, err)
	}
	const types = `SELECT string_agg(format_type(atttypid, atttypmod), ', ') FROM (SELECT * FROM pg_attribute WHERE attrelid = 'public.t'::regclass ORDER BY attnum) a`
	var columns string
	if err := c.QueryRow(t.Context(), types).Scan(&columns); err != nil || columns != "bigint, record, record[]" {
		t.Errorf("columns of types %q, %v", columns, err)
	}
}
