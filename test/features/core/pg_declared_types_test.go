package core

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/test/kit/process"
)

// TestPostgresDeclaredTypes: drivers see a column as it was declared, in results, parameters, binary copies and the catalog; expressions
// over it have the wider type.
func TestPostgresDeclaredTypes(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, `CREATE TABLE t (i INTEGER PRIMARY KEY, s SMALLINT, r REAL, v VARCHAR(20), c CHAR(3), n NUMERIC(10, 2), ts TIMESTAMP(3), a INTEGER[])`)
	pgExec(t, c, `CREATE VIEW plain AS SELECT i, v, i + 1 AS more FROM t`)

	d, err := c.Prepare(t.Context(), "q", `SELECT t.*, i + 1 AS more, upper(v) AS u FROM t WHERE i = $1 AND s < $2 AND i = ANY ($3)`)
	if err != nil {
		t.Fatal(err)
	}
	var fields []string
	for _, f := range d.Fields {
		fields = append(fields, fmt.Sprintf("%s %d/%d", f.Name, f.DataTypeOID, f.TypeModifier))
	}
	// The numbers are PostgreSQL's own: NUMERIC(10, 2) has the modifier 10 << 16 + 2 + 4.
	want := "i 23/-1, s 21/-1, r 700/-1, v 1043/24, c 1042/7, n 1700/655366, ts 1114/3, a 1007/-1, more 23/-1, u 25/-1"
	if got := strings.Join(fields, ", "); got != want {
		t.Errorf("columns %s, want %s", got, want)
	}
	if got := fmt.Sprint(d.ParamOIDs); got != fmt.Sprint([]uint32{pgtype.Int4OID, pgtype.Int2OID, pgtype.Int4ArrayOID}) {
		t.Errorf("parameters %s", got)
	}

	rows := [][]any{{int32(7), int16(-2), float32(0.1), "seven", "abc", "1.50", nil, []int32{1, -2}}}
	if _, err := c.CopyFrom(t.Context(), pgx.Identifier{"public", "t"}, []string{"i", "s", "r", "v", "c", "n", "ts", "a"}, pgx.CopyFromRows(rows)); err != nil {
		t.Fatal(err)
	}
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeDescribeExec, pgx.QueryExecModeSimpleProtocol} {
		var i int32
		var n int16
		var r float32
		var a []int32
		var more int64
		if err := c.QueryRow(t.Context(), `SELECT i, s, r, a, i + 1 FROM t WHERE i = $1`, mode, int32(7)).Scan(&i, &n, &r, &a, &more); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(i, n, r, a, more); got != "7 -2 0.1 [1 -2] 8" {
			t.Errorf("%v: %s", mode, got)
		}
	}
	if _, err := c.CopyFrom(t.Context(), pgx.Identifier{"t"}, []string{"i", "v"}, pgx.CopyFromRows([][]any{{int32(8), strings.Repeat("x", 21)}})); process.SQLState(err) != "22001" {
		t.Errorf("a text that is too long: %v", err)
	}

	for query, want := range map[string]string{
		`SELECT string_agg(format_type(atttypid, atttypmod), ', ') FROM (SELECT * FROM pg_attribute WHERE attrelid = 'public.t'::regclass ORDER BY attnum) a`: "integer, smallint, real, character varying(20), character(3), numeric(10,2), timestamp(3) without time zone, integer[]",
		`SELECT data_type || ' ' || character_maximum_length FROM information_schema.columns WHERE table_name = 'plain' AND column_name = 'v'`:                "character varying 20",
		`SELECT relkind::text FROM pg_class WHERE relname = 'plain'`:                                                                                          "v",
		`SELECT pg_get_viewdef('plain'::regclass, true)`:                                                                                                      " SELECT i, v, i + 1 AS more FROM t;",
		`SELECT viewname::text FROM pg_views WHERE viewname = 'plain'`:                                                                                        "plain",
	} {
		var got string
		if err := c.QueryRow(t.Context(), query, pgx.QueryExecModeSimpleProtocol).Scan(&got); err != nil || got != want {
			t.Errorf("%s: %q (%v), want %q", query, got, err, want)
		}
	}
}
