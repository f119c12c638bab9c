package core

import (
	"bytes"
	"context"
	big "encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// pgConnect connects to a node as a client of PostgreSQL.
func pgConnect(t *testing.T, s *process.Node, options string) *pgx.Conn {
	t.Helper()
	return process.Pgx(t, "postgres://me@"+s.PG+"/flights"+options)
}

func pgExec(t *testing.T, c *pgx.Conn, sql string, args ...any) string {
	t.Helper()
	tag, err := c.Exec(t.Context(), sql, args...)
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return tag.String()
}

// TestPostgresDriver is a driver's usual day: prepared statements, all types in both formats, batches, portals.
func TestPostgresDriver(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, `CREATE STREAM s (k TEXT, n BIGINT, d DOUBLE PRECISION, m NUMERIC, b BOOLEAN, x BYTEA, at TIMESTAMPTZ, i INTERVAL, j JSONB) WITH (key = 'k')`)
	pgExec(t, c, `CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n, sum(n) AS total FROM s GROUP BY k`)
	at := time.Date(2024, 2, 29, 12, 34, 56, 789_000, time.UTC)
	insert := `INSERT INTO s VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)`
	for i := range 3 {
		pgExec(t, c, insert, fmt.Sprint("k", i), int64(i), float64(i)/2, "12345678901234567890.123", i%2 == 0, []byte{0, 255}, at, "1 mon 2 days 03:04:05", `{"a": [1, 2]}`)
	}
	pgExec(t, c, insert, "null", nil, nil, nil, nil, nil, nil, nil, nil)
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeDescribeExec, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		var k string
		var n int64
		var d float64
		var m, j, i string
		var b bool
		var x []byte
		var when time.Time
		err := c.QueryRow(t.Context(), `SELECT k, n, d, m::text, b, x, at, i::text, j::text FROM s WHERE k = $1 AND n = $2`, mode, "k2", 2).Scan(&k, &n, &d, &m, &b, &x, &when, &i, &j)
		if err != nil {
			t.Fatalf("%v: %v", mode, err)
		}
		got := fmt.Sprint(k, n, d, m, b, x, when.UTC(), i, j)
		if want := fmt.Sprint("k2", 2, 1, "12345678901234567890.123", true, []byte{0, 255}, at, "1 mon 2 days 03:04:05", `{"a": [1, 2]}`); got != want {
			t.Errorf("%v: %s, want %s", mode, got, want)
		}
	}
	// Binary results of all types are what the text says.
	rows, err := c.Query(t.Context(), `SELECT * FROM s WHERE k = 'k1'`)
	if err != nil {
		t.Fatal(err)
	}
	for rows.Next() {
		values, err := rows.Values()
		if err != nil {
			t.Fatal(err)
		}
		text := fmt.Sprint(values)
		for _, part := range []string{"k1 1 0.5", "[0 255]", "2024-02-29", "map[a:[1 2]]"} {
			if !strings.Contains(text, part) {
				t.Errorf("%s lacks %s", text, part)
			}
		}
	}
	if rows.Err() != nil {
		t.Fatal(rows.Err())
	}
	var nulls int
	if err := c.QueryRow(t.Context(), `SELECT count(*) FROM s WHERE n IS NULL AND j IS NULL AND at IS NULL`).Scan(&nulls); err != nil || nulls != 1 {
		t.Errorf("rows of NULLs: %d %v", nulls, err)
	}
	// A number that comes as text is one, also where its place takes anything.
	r := c.PgConn().ExecParams(t.Context(), `SELECT to_jsonb($1), JSON_VALUE('1', '$ + $x' PASSING $1 AS x)`, [][]byte{[]byte("5")}, []uint32{pgtype.Int8OID}, nil, nil).Read()
	if r.Err != nil || string(bytes.Join(r.Rows[0], []byte(" "))) != "5 6" {
		t.Errorf("a number as text: %q %v", r.Rows, r.Err)
	}
	pgExec(t, c, `PREPARE one (BIGINT) AS SELECT to_jsonb($1)::text`)
	var one string
	if err := c.QueryRow(t.Context(), `EXECUTE one (5)`, pgx.QueryExecModeSimpleProtocol).Scan(&one); err != nil || one != "5" {
		t.Errorf("EXECUTE gives %q, %v", one, err)
	}
	batch := &pgx.Batch{}
	for i := range 20 {
		batch.Queue(`SELECT n FROM v WHERE k = $1`, fmt.Sprint("k", i%3))
	}
	if err := c.SendBatch(t.Context(), batch).Close(); err != nil {
		t.Error(err)
	}
	checkLongLists(t, c)
	checkPortal(t, s)
}

// checkLongLists compares with many constants at once, of which every second one is there.
func checkLongLists(t *testing.T, c *pgx.Conn) {
	pgExec(t, c, "CREATE TABLE lists (n BIGINT PRIMARY KEY, s TEXT, d DATE)")
	pgExec(t, c, "INSERT INTO lists SELECT n, 's' || n, DATE '2024-01-01' + n FROM generate_series(0, 299) AS n")
	pgExec(t, c, "INSERT INTO lists VALUES (300, NULL, NULL)")
	var numbers, texts, dates []string
	for i := range 100 {
		day := time.Date(2024, 1, 1+2*i, 0, 0, 0, 0, time.UTC)
		numbers, texts, dates = append(numbers, fmt.Sprint(2*i)), append(texts, fmt.Sprintf("'s%d'", 2*i)), append(dates, day.Format("'2006-01-02'"))
	}
	for column, values := range map[string][]string{"n": numbers, "s": texts, "d": dates} {
		list, rest := strings.Join(values, ", "), 200
		if column == "n" {
			rest++ // the last row, which is NULL otherwise
		}
		for condition, want := range map[string]int{
			"%s IN (%s)": 100, "%s NOT IN (%s)": rest, "%s IN (%s, NULL)": 100, "%s NOT IN (%s, NULL)": 0, "(%s IN (%s, NULL)) IS NULL": 201,
			"%s = ANY (ARRAY[%s])": 100, "%s <> ALL (ARRAY[%s])": rest, "%s <> ANY (ARRAY[%s])": rest + 100,
		} {
			if column == "d" && strings.Contains(condition, "ARRAY") {
				condition = strings.Replace(condition, "]", "]::date[]", 1)
			}
			var got int
			if err := c.QueryRow(t.Context(), "SELECT count(*) FROM lists WHERE "+fmt.Sprintf(condition, column, list)).Scan(&got); err != nil || got != want {
				t.Errorf("%s of %s: %d rows, want %d (%v)", condition, column, got, want, err)
			}
		}
	}
}

// checkPortal takes a portal's rows in parts, with other statements in between.
func checkPortal(t *testing.T, s *process.Node) {
	c := pgConnect(t, s, "")
	pgExec(t, c, "CREATE STREAM many (n BIGINT)")
	rows := make([][]any, 10_000)
	for i := range rows {
		rows[i] = []any{int64(i)}
	}
	if n, err := c.CopyFrom(t.Context(), pgx.Identifier{"many"}, []string{"n"}, pgx.CopyFromRows(rows)); err != nil || n != 10_000 {
		t.Fatal(n, err)
	}
	pgExec(t, c, "BEGIN")
	pgExec(t, c, "DECLARE c CURSOR FOR SELECT n FROM many ORDER BY n")
	seen := int64(0)
	for {
		out, err := c.Query(t.Context(), "FETCH 999 FROM c")
		if err != nil {
			t.Fatal(err)
		}
		got, err := pgx.CollectRows(out, pgx.RowTo[int64])
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range got {
			if n != seen {
				t.Fatalf("row %d is %d", seen, n)
			}
			seen++
		}
		var one int
		if err := c.QueryRow(t.Context(), "SELECT 1").Scan(&one); err != nil {
			t.Fatal(err)
		}
		if len(got) == 0 {
			break
		}
	}
	if seen != 10_000 {
		t.Errorf("%d rows", seen)
	}
	// To the protocol a cursor is a portal of its name, as psycopg's server-side cursors want it.
	front := c.PgConn().Frontend()
	front.Send(&pgproto3.Describe{ObjectType: 'P', Name: "c"})
	front.Send(&pgproto3.Sync{})
	if err := front.Flush(); err != nil {
		t.Fatal(err)
	}
	described := false
	for ready := false; !ready; {
		m, err := front.Receive()
		if err != nil {
			t.Fatal(err)
		}
		switch m.(type) {
		case *pgproto3.RowDescription:
			described = true
		case *pgproto3.ReadyForQuery:
			ready = true
		}
	}
	if !described {
		t.Error("a cursor can't be described as a portal")
	}
	pgExec(t, c, "CLOSE c")
	pgExec(t, c, "COMMIT")
}

// TestPostgresTransactions holds that a transaction reads one tick and appends when it commits.
func TestPostgresTransactions(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c, other := pgConnect(t, s, ""), pgConnect(t, s, "")
	pgExec(t, c, "CREATE STREAM s (n BIGINT)")
	pgExec(t, c, "CREATE MATERIALIZED VIEW v AS SELECT n, count(*) AS c FROM s GROUP BY n")
	pgExec(t, c, "INSERT INTO s VALUES (1)")
	count := func(c *pgx.Conn, from string) (n int) {
		t.Helper()
		if err := c.QueryRow(t.Context(), "SELECT count(*) FROM "+from).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	pgExec(t, c, "BEGIN")
	if n := count(c, "s"); n != 1 {
		t.Fatalf("%d rows at first", n)
	}
	pgExec(t, other, "INSERT INTO s VALUES (2)")
	pgExec(t, c, "INSERT INTO s VALUES (3)")
	if n := count(other, "v"); n != 2 {
		t.Errorf("others see %d rows before the commit", n)
	}
	if n, m := count(c, "s"), count(c, "v"); n != 2 || m != 1 {
		t.Errorf("the transaction reads %d and %d rows, not those of its tick with its own record", n, m)
	}
	if _, err := c.Exec(t.Context(), "CREATE STREAM s (n BIGINT)"); process.SQLState(err) != "42P07" {
		t.Errorf("CREATE of what is there: %v", err)
	}
	if _, err := c.Exec(t.Context(), "SELECT 1"); process.SQLState(err) != "25P02" {
		t.Errorf("after an error: %v", err)
	}
	if tag := pgExec(t, c, "COMMIT"); tag != "ROLLBACK" {
		t.Errorf("COMMIT of a failed transaction says %s", tag)
	}
	pgExec(t, c, "BEGIN")
	pgExec(t, c, "INSERT INTO s VALUES (4)")
	pgExec(t, c, "ROLLBACK")
	pgExec(t, c, "BEGIN")
	pgExec(t, c, "INSERT INTO s VALUES (5), (6)")
	pgExec(t, c, "COMMIT")
	if n, m := count(c, "s"), count(c, "v"); n != 4 || m != 4 {
		t.Errorf("%d and %d rows in the end", n, m)
	}
	pgExec(t, c, "BEGIN READ ONLY")
	if _, err := c.Exec(t.Context(), "INSERT INTO s VALUES (7)"); process.SQLState(err) != "25006" {
		t.Errorf("INSERT in a read-only transaction: %v", err)
	}
	pgExec(t, c, "ROLLBACK")
	pgExec(t, c, "SET statement_timeout = 300")
	if _, err := c.Exec(t.Context(), "SUBSCRIBE TO v"); process.SQLState(err) != "57014" {
		t.Errorf("statement_timeout: %v", err)
	}
}

// TestPostgresPool writes with one connection and reads with others, as a driver's pool does.
func TestPostgresPool(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	writer, reader := pgConnect(t, s, ""), pgConnect(t, s, "")
	pgExec(t, writer, "CREATE TABLE t (id BIGINT PRIMARY KEY)")
	pgExec(t, writer, "CREATE STREAM s (id BIGINT)")
	for i := range 50 {
		for _, relation := range []string{"t", "s"} {
			pgExec(t, writer, "INSERT INTO "+relation+" VALUES ($1)", i)
			pgExec(t, reader, "BEGIN") // its tick is picked here, by whatever comes first
			pgExec(t, reader, "DELETE FROM t WHERE false")
			for _, c := range []*pgx.Conn{reader, pgConnect(t, s, "")} {
				var n int
				if err := c.QueryRow(t.Context(), "SELECT count(*) FROM "+relation).Scan(&n); err != nil || n != i+1 {
					t.Fatalf("%s has %d rows for another connection, want %d (%v)", relation, n, i+1, err)
				}
			}
			pgExec(t, reader, "COMMIT")
		}
	}
}

// TestPostgresErrors holds the fields of errors, and that one ends its text's statements.
func TestPostgresErrors(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	for sql, want := range map[string]string{
		"SELEC 1": "42601", "SELECT * FROM nope": "42P01", "SELECT nope": "42703", "SELECT 1/0": "22012", "SET nope = 1": "42704",
		"SET client_encoding = 'LATIN1'": "0A000", "FETCH c": "34000", "DECLARE c CURSOR FOR SELECT 1": "25P01", "EXECUTE nope": "26000",
		"SELECT 'x'::bigint": "22P02", "SELECT nope() FROM pg_class": "42883", "COPY nope TO STDOUT": "42P01",
	} {
		_, err := c.Exec(t.Context(), sql, pgx.QueryExecModeSimpleProtocol)
		if process.SQLState(err) != want {
			t.Errorf("%s: %v, want %s", sql, err, want)
		}
	}
	_, err := c.Exec(t.Context(), "SELECT 'é', nope", pgx.QueryExecModeSimpleProtocol)
	var e *pgconn.PgError
	if !errors.As(err, &e) || e.Position != 13 || e.Severity != "ERROR" || strings.Contains(e.Message, "1:13") {
		t.Errorf("fields %+v", e)
	}
	pgExec(t, c, "CREATE TABLE r (id BIGINT PRIMARY KEY, n BIGINT NOT NULL, CONSTRAINT positive CHECK (n > 0))")
	pgExec(t, c, "INSERT INTO r VALUES (1, 1)")
	for values, want := range map[string]pgconn.PgError{
		"1, 2":    {Code: "23505", Message: `duplicate key value violates unique constraint "r_pkey"`, Detail: "Key (id)=(1) already exists.", ConstraintName: "r_pkey"},
		"2, NULL": {Code: "23502", Message: `null value in column "n" of table "r" violates its not-null constraint`, ColumnName: "n"},
		"2, -1":   {Code: "23514", Message: `new row for relation "r" violates check constraint "positive"`, ConstraintName: "positive"},
	} {
		_, err := c.Exec(t.Context(), "INSERT INTO r VALUES ("+values+")")
		if !errors.As(err, &e) {
			t.Errorf("%s: %v", values, err)
			continue
		}
		got := pgconn.PgError{Code: e.Code, Message: e.Message, Detail: e.Detail, ColumnName: e.ColumnName, ConstraintName: e.ConstraintName}
		if got != want || e.TableName != "r" || e.SchemaName != "public" {
			t.Errorf("%s: fields %+v", values, e)
		}
	}
	// A text is one transaction: the second statement fails, the third isn't tried, and the first is taken back.
	pgExec(t, c, "CREATE STREAM s (n BIGINT)")
	results, err := c.PgConn().Exec(t.Context(), "INSERT INTO s VALUES (1); SELECT 1/0; INSERT INTO s VALUES (2)").ReadAll()
	if process.SQLState(err) != "22012" || len(results) < 1 {
		t.Errorf("%d results, %v", len(results), err)
	}
	var n int
	if err := c.QueryRow(t.Context(), "SELECT count(*) FROM s").Scan(&n); err != nil || n != 0 {
		t.Errorf("%d rows, %v", n, err)
	}
}

// TestPostgresCopy takes COPY's formats in and out.
func TestPostgresCopy(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, "CREATE STREAM s (k TEXT, n BIGINT)")
	pgExec(t, c, "CREATE MATERIALIZED VIEW v AS SELECT k, sum(n) AS n FROM s GROUP BY k")
	in := func(sql, data string) error {
		_, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader(data), sql)
		return err
	}
	out := func(sql string) string {
		var b bytes.Buffer
		if _, err := c.PgConn().CopyTo(t.Context(), &b, sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
		return b.String()
	}
	for _, step := range [][2]string{
		{"COPY s FROM STDIN", "a\\tb\t1\n\\N\t2\nx\\\ny\t3\n\\.\n"},
		{"COPY s (n, k) FROM STDIN WITH (FORMAT csv, HEADER)", "n,k\n4,\"q\"\"u,o\nte\"\r\n5,\n6,\"\""},
	} {
		if err := in(step[0], step[1]); err != nil {
			t.Fatalf("%s: %v", step[0], err)
		}
	}
	if got, want := out("COPY (SELECT n, k FROM s ORDER BY n) TO STDOUT"), "1\ta\\tb\n2\t\\N\n3\tx\\ny\n4\tq\"u,o\\nte\n5\t\\N\n6\t\n"; got != want {
		t.Errorf("text %q, want %q", got, want)
	}
	if got, want := out("COPY (SELECT n, k FROM s ORDER BY n) TO STDOUT CSV HEADER"), "n,k\n1,a\tb\n2,\n3,\"x\ny\"\n4,\"q\"\"u,o\nte\"\n5,\n6,\"\"\n"; got != want {
		t.Errorf("csv %q, want %q", got, want)
	}
	before := out("COPY (SELECT k, n FROM s ORDER BY n) TO STDOUT (FORMAT binary)")
	pgExec(t, c, "CREATE STREAM copy (k TEXT, n BIGINT)")
	if err := in("COPY copy FROM STDIN (FORMAT binary)", before); err != nil {
		t.Fatal(err)
	}
	if got := out("COPY (SELECT k, n FROM copy ORDER BY n) TO STDOUT (FORMAT binary)"); got != before {
		t.Error("a binary copy of a binary copy differs")
	}
	if err := in("COPY s FROM STDIN", "a\tx\n"); process.SQLState(err) != "22P02" || !strings.Contains(err.Error(), "line 1, column n") {
		t.Errorf("a bad value: %v", err)
	}
	if err := in("COPY s FROM STDIN", "a\t1\tx\n"); process.SQLState(err) != "22P04" {
		t.Errorf("too many fields: %v", err)
	}
	pgExec(t, c, "SELECT 1") // the connection is as before
}

// TestPostgresSubscribe follows a view by COPY, by a statement and by a cursor, and cancels it.
func TestPostgresSubscribe(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c, writer := pgConnect(t, s, ""), pgConnect(t, s, "")
	pgExec(t, c, "CREATE STREAM s (k TEXT)")
	pgExec(t, c, "CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM s GROUP BY k")
	pgExec(t, writer, "INSERT INTO s VALUES ('a')")
	pr, pw := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		_, err := c.PgConn().CopyTo(context.Background(), pw, "COPY (SUBSCRIBE TO v) TO STDOUT")
		ended <- err
		pw.Close()
	}()
	lines := make(chan string, 1000) // nobody takes them while the cancel request is on its way
	go func() {
		defer close(lines)
		b := make([]byte, 4096)
		for {
			n, err := pr.Read(b)
			if err != nil {
				return
			}
			lines <- string(b[:n])
		}
	}()
	await := func(part string) {
		t.Helper()
		for {
			select {
			case l := <-lines:
				if strings.Contains(l, part) {
					return
				}
			case <-time.After(60 * time.Second):
				t.Fatalf("no %q after 60 s", part)
			}
		}
	}
	await("\t1\ta\t1\n")
	pgExec(t, writer, "INSERT INTO s VALUES ('b')")
	await("\t1\tb\t1\n")
	if err := c.PgConn().CancelRequest(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; process.SQLState(err) != "57014" {
		t.Errorf("after a cancel request: %v", err)
	}
	pgExec(t, c, "BEGIN")
	pgExec(t, c, "DECLARE c CURSOR FOR SUBSCRIBE TO v")
	rows, err := c.Query(t.Context(), "FETCH 1 FROM c")
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for rows.Next() {
		n++
	}
	if rows.Err() != nil || n != 1 {
		t.Errorf("%d rows of a cursor, %v", n, rows.Err())
	}
	pgExec(t, c, "ROLLBACK")
}

// TestPostgresLimits: connections over the limit hear so, garbage harms nobody, and a stopping node says goodbye.
func TestPostgresLimits(t *testing.T) {
	t.Parallel()
	s := serve(t, "a", "--pg-connections", "3")
	c := pgConnect(t, s, "")
	var all []*pgx.Conn
	var refused error
	for range 5 {
		more, err := pgx.Connect(t.Context(), "postgres://me@"+s.PG+"/x")
		if err != nil {
			refused = err
			break
		}
		all = append(all, more)
	}
	if refused == nil || process.SQLState(refused) != "53300" {
		t.Errorf("over the limit: %v", refused)
	}
	for _, c := range all {
		c.Close(t.Context())
	}
	process.Eventually(t, func() error { // a closed connection is gone a moment later
		again, err := pgx.Connect(t.Context(), "postgres://me@"+s.PG+"/x")
		if err == nil {
			again.Close(t.Context())
		}
		return err
	})
	sendGarbage(t, s.PG)
	pgExec(t, c, "SELECT 1")
	idle := make(chan error, 1)
	go func() {
		_, err := c.PgConn().ReceiveMessage(context.Background())
		idle <- err
	}()
	s.StopCleanly()
	if err := <-idle; process.SQLState(err) != "57P01" {
		t.Errorf("an idle client of a stopping node: %v", err)
	}
}

// sendGarbage sends what no client would.
func sendGarbage(t *testing.T, addr string) {
	greeting := big.BigEndian.AppendUint32(nil, 17)
	greeting = big.BigEndian.AppendUint32(greeting, 3<<16)
	greeting = append(greeting, "user\x00me\x00\x00"...)
	greeting[3] = byte(len(greeting))
	message := func(kind byte, n uint32, body string) []byte {
		return append(big.BigEndian.AppendUint32([]byte{kind}, n), body...)
	}
	r := rand.New(rand.NewPCG(1, 2))
	noise := make([]byte, 4096)
	for i := range noise {
		noise[i] = byte(r.Uint32())
	}
	for i, data := range [][]byte{
		nil, {0}, noise, {0x7f, 0xff, 0xff, 0xff}, {0, 0, 0, 8, 0, 3, 0, 0}, {0, 0, 0, 4},
		append(bytes.Clone(greeting), message('Q', 0xffffffff, "")...),
		append(bytes.Clone(greeting), message('Q', 0x7fffffff, "SELECT")...),
		append(bytes.Clone(greeting), message('B', 8, "\x00\x00\xff\xff")...),
		append(bytes.Clone(greeting), message('P', 4, "")...),
		append(bytes.Clone(greeting), message('E', 9, "\x00\x00\x00\x00\x00")...),
		append(bytes.Clone(greeting), message('~', 4, "")...),
		append(bytes.Clone(greeting), message('d', 8, "abcd")...),
		append(bytes.Clone(greeting), noise...),
	} {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := nc.Write(data); err != nil {
			t.Logf("garbage %d: %v", i, err)
		}
		nc.(*net.TCPConn).CloseWrite()
		nc.SetReadDeadline(time.Now().Add(60 * time.Second))
		if _, err := io.Copy(io.Discard, nc); err != nil && strings.Contains(err.Error(), "timeout") {
			t.Errorf("garbage %d leaves the connection open", i)
		}
		nc.Close()
	}
}

// TestSystemPsql runs psql's own commands.
func TestSystemPsql(t *testing.T) {
	t.Parallel()
	systems.Install(t, "postgresql")
	s := serve(t, "a")
	host, port, _ := net.SplitHostPort(s.PG)
	psql := func(commands ...string) string {
		t.Helper()
		args := []string{"-X", "-A", "-t", "-h", host, "-p", port, "-U", "me", "-d", "flights", "-v", "ON_ERROR_STOP=1"}
		for _, c := range commands {
			args = append(args, "-c", c)
		}
		out, err := exec.Command("psql", args...).CombinedOutput()
		if err != nil {
			t.Fatalf("psql %q: %v\n%s", commands, err, out)
		}
		return string(out)
	}
	psql("CREATE STREAM flights (origin TEXT, delay BIGINT)", "CREATE MATERIALIZED VIEW d AS SELECT origin, count(*) AS n FROM flights GROUP BY origin",
		"INSERT INTO flights VALUES ('JFK', 5)", "SELECT * FROM d") // whoever reads it later finds that tick done
	for command, want := range map[string]string{
		`\d`:                               "public|d|materialized view|me\npublic|flights|table|me\n",
		`\dt`:                              "public|flights|table|me\n",
		`\dm`:                              "public|d|materialized view|me\n",
		`\dn`:                              "public|me\n",
		`\d flights`:                       "origin|text|||\ndelay|bigint|||\n",
		`\l`:                               "flights|me|UTF8|C|C||libc|\n",
		`\du`:                              "me|Superuser, Create role, Create DB, Replication, Bypass RLS|{}\n",
		`\df`:                              "",
		`SELECT * FROM d`:                  "JFK|1\n",
		`SHOW standard_conforming_strings`: "on\n",
	} {
		if got := psql(command); got != want {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
	if got := psql(`\d+ d`); !strings.Contains(got, "origin|text|") {
		t.Errorf(`\d+ d: %q`, got)
	}
}
