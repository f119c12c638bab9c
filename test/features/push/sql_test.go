package push

import (
	"strings"
	"testing"
)

func TestPostSQL(t *testing.T) {
	n := start(t, "--query-memory", "8MiB")
	for _, c := range []struct {
		body   string
		status int
		part   string
	}{
		{`{"query": "INSERT INTO posts VALUES ($1, $2, $3, $4) RETURNING id", "params": [9007199254740993, null, "it's\n\"x\"", 12345678.9]}`,
			200, `{"columns":[{"name":"id","type":"bigint"}],"rows":[{"id":9007199254740993}],"tag":"INSERT 0 1","tick":`},
		{`{"query": "SELECT * FROM posts WHERE id = $1", "params": ["9007199254740993"]}`,
			200, `"rows":[{"id":9007199254740993,"reader":null,"body":"it's\n\"x\"","price":12345678.90}]`},
		{`{"query": "SELECT id, price, 1::int AS i, ARRAY[id, NULL] AS a, 'NaN'::numeric AS nan FROM posts", "numbers": "string"}`,
			200, `"rows":[{"id":"9007199254740993","price":"12345678.90","i":1,"a":["9007199254740993",null],"nan":"NaN"}]`},
		{`{"query": "SELECT $1::numeric + 1 AS n", "params": [0.12345678901234567890123456789]}`, 200, `{"n":1.12345678901234567890123456789}`},
		{`{"query": "SELECT $1::text[] AS a, $2::jsonb -> 'k' AS j, NOT $3 AS b", "params": [["a,\"b\\", null, "NULL"], {"k": [1]}, true]}`,
			200, `{"a":["a,\"b\\",null,"NULL"],"j":[1],"b":false}`},
		{`{"query": "SELECT count(*) FROM posts WHERE id = ANY($1)", "params": [[1, 9007199254740993]]}`, 200, `[{"count":1}]`},
		{`{"query": "SELECT 1 AS a, 2 AS a, 3 AS a_2"}`, 200, `[{"a":1,"a_3":2,"a_2":3}]`},
		{`{"query": "SELECT * FROM posts WHERE body = $1", "params": ["' OR true --"]}`, 200, `"rows":[],"tag":"SELECT 0"`},
		{`{"query": "CREATE TABLE notes (id INT PRIMARY KEY)"}`, 200, `{"columns":[],"rows":[],"tag":"CREATE TABLE"`},
		{`{"query": "DROP TABLE IF EXISTS nothing"}`, 200, `"notices":[{"code":"00000"`},
		{`{"query": "SHOW VIEWS", "min_tick": 1}`, 200, `"totals"`},

		{`{"transaction": [{"query": "INSERT INTO notes VALUES ($1)", "params": [1]}, {"query": "SELECT * FROM notes"}]}`,
			200, `"tag":"INSERT 0 1"},{"columns":[{"name":"id","type":"integer"}],"rows":[{"id":1}],"tag":"SELECT 1"}],"tick":`},
		{`{"transaction": [{"query": "INSERT INTO notes VALUES (2)"}, {"query": "INSERT INTO notes VALUES (1)"}]}`, 409, `"code":"23505"`},
		{`{"transaction": [{"query": "INSERT INTO notes VALUES (3)"}, {"query": "COMMIT"}]}`, 400, `"code":"0A000"`},
		{`{"transaction": [{"query": "INSERT INTO notes VALUES (4)"}, {"query": "CREATE TABLE t (a INT)"}]}`, 400, `"code":"0A000"`},
		{`{"query": "INSERT INTO notes VALUES (5); SELECT 1"}`, 400, `"code":"42601"`},
		{`{"query": "SELECT * FROM notes"}`, 200, `"rows":[{"id":1}]`},

		{`{"query": "SELECT nothing FROM notes"}`, 400, `"position":8`},
		{`{"query": "SELECT * FROM nothing"}`, 404, `"code":"42P01"`},
		{`{"query": "SELECT 1 / (5000 - g) FROM generate_series(1, 5000) g"}`, 400, `"code":"22012"`},
		{`{"query": "SELECT repeat('x', 1000) || g FROM generate_series(1, 20000) g"}`, 429, `"code":"53200"`},
		{`{"query": "SELECT $1::int", "params": ["one"]}`, 400, `"code":"22P02"`},
		{`{"query": "SELECT $1::int", "params": [1, 2]}`, 400, `"code":"08P01"`},
		{`{"query": "SELECT $1::int"}`, 400, `"code":"42P02"`},
		{`{"query": "SELECT $1", "params": ["\u0000"]}`, 400, `"code":"22021"`},
		{`{"query": "SUBSCRIBE TO posts"}`, 400, `GET /subscribe`},
		{`{"query": "COPY posts FROM STDIN"}`, 400, `"code":"0A000"`},
		{`{"query": "SELECT '` + strings.Repeat("x", 1<<20) + `'"}`, 413, `"code":"54000"`},
		{`{"query": ";"}`, 400, `"code":"42601"`},
		{`{"qeury": "SELECT 1"}`, 400, `qeury`},
		{`{"query": "SELECT 1"} x`, 400, `"code":"08P01"`},
		{`null`, 400, `"code":"08P01"`},
		{`[`, 400, `"code":"08P01"`},
	} {
		ask(t, n, "POST", "/sql", c.body).expect(t, c.body, c.status, c.part)
	}
}

// With authentication off, only the checks of Origin and Host keep a website away from the data.
func TestOtherSites(t *testing.T) {
	const allowed, other = "https://app.example", "https://other.example"
	n := start(t, "--http-origin", "https://App.example:443/", "--console-host", "db.example")
	const insert = `{"query": "INSERT INTO clicks VALUES (1, 'a')"}`
	accepted := 0
	for _, c := range []struct {
		status  int
		headers []string
	}{
		{200, nil},
		{200, []string{"Origin", allowed, "Sec-Fetch-Site", "cross-site"}},
		{200, []string{"Origin", "http://" + n.HTTP}},
		{200, []string{"Host", "db.example"}},
		{403, []string{"Origin", other}},
		{403, []string{"Origin", allowed + ".other.example"}},
		{403, []string{"Origin", "null"}},
		{403, []string{"Sec-Fetch-Site", "cross-site"}},
		{403, []string{"Origin", "http://127.0.0.1:1", "Sec-Fetch-Site", "same-site"}},
		{403, []string{"Host", "other.example", "Origin", "http://other.example"}},
		{403, []string{"Host", "other.example"}},
	} {
		for _, a := range []answer{ask(t, n, "POST", "/sql", insert, c.headers...), ask(t, n, "GET", "/subscribe/posts", "", c.headers...)} {
			a.expect(t, strings.Join(c.headers, " "), c.status, "")
			if got := a.header.Get("Access-Control-Allow-Origin"); (got != "") != (len(c.headers) > 0 && c.headers[1] == allowed) {
				t.Errorf("%v: Access-Control-Allow-Origin is %q", c.headers, got)
			}
		}
		if c.status == 200 {
			accepted++
		}
	}
	ask(t, n, "POST", "/sql", insert, "Content-Type", "text/plain").expect(t, "text/plain", 415, "")
	ask(t, n, "POST", "/sql", "q=DROP+STREAM+clicks", "Content-Type", "application/x-www-form-urlencoded", "Origin", allowed).expect(t, "the console's form", 403, "")
	expectBag(t, "the accepted requests", queryBag(n, "SELECT page FROM clicks"), bag{"a": accepted})

	ask(t, n, "OPTIONS", "/sql", "", "Origin", other).expect(t, "preflight", 403, "")
	if a := ask(t, n, "OPTIONS", "/sql", "", "Origin", allowed); a.status != 200 || !strings.Contains(a.header.Get("Access-Control-Allow-Headers"), "Authorization") {
		t.Errorf("preflight: %d %v", a.status, a.header)
	}
}
