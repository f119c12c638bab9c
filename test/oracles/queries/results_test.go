package queries

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

func TestResults(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2", "--memory", "768MiB", "--query-memory", "8MiB")
	for name, check := range map[string]func(*session){
		"spilled sessions": spilledSessions, "long values": longValues, "late rows": lateRows, "time zones": timeZones, "padded texts": paddedTexts,
		"word search": wordSearch, "Unicode classes": unicodeClasses, "lanes": lanes, "side effects": sideEffects, "lateral asof": lateralAsof,
		"starting point": startingPoint, "ineffective TTL": ineffectiveTTL, "wider argument": widerArgument,
		"local frames": localFrames, "local definitions": localDefinitions, "padded lists": paddedLists, "volatile source": volatileSource,
		"month ends": monthEnds, "late versions": lateVersions,
	} {
		t.Run(name, func(t *testing.T) { check(connect(t, n)) })
	}
}

func spilledSessions(s *session) {
	s.run(`CREATE STREAM clicks (visitor BIGINT, page TEXT, at TIMESTAMPTZ);
		INSERT INTO clicks SELECT g / 2, '/p' || g % 2, TIMESTAMPTZ '2026-01-01Z' + g * INTERVAL '1 s' FROM generate_series(0, 39999) g`)
	s.expect(`SELECT count(*), sum(pages) FROM (SELECT count(DISTINCT page) AS pages
		FROM SESSION(clicks, at, INTERVAL '30 minutes') GROUP BY visitor, window_start, window_end) s`, "20000|40000")
}

func longValues(s *session) {
	s.run("CREATE TABLE docs (id INT PRIMARY KEY, body TEXT); INSERT INTO docs SELECT g, md5(g::text) FROM generate_series(1, 1500) g")
	for _, query := range []string{
		"SELECT id, max(repeat(body, 400)) AS x FROM docs GROUP BY id",
		"SELECT id, string_agg(repeat(body, 400), '') AS x FROM docs GROUP BY id",
		"SELECT repeat(body, 400) AS x, count(*) FROM docs GROUP BY 1",
		"SELECT DISTINCT repeat(body, 400) AS x FROM docs",
		"SELECT DISTINCT ON (id) repeat(body, 400) AS x FROM docs ORDER BY id, 1",
		"SELECT repeat(body, 400) AS x FROM docs ORDER BY 1 LIMIT 1500",
		"SELECT max(repeat(body, 400)) OVER (PARTITION BY id) AS x FROM docs",
		"SELECT max(repeat(a.body, 400)) AS x FROM docs a JOIN docs b ON repeat(a.body, 400) = repeat(b.body, 400) GROUP BY b.id",
	} {
		s.expect("SELECT sum(length(x)) FROM ("+query+") s", "19200000")
	}
}

func lateRows(s *session) {
	s.run("CREATE STREAM e (at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds') WITH (partitions = 1); INSERT INTO e VALUES ('2024-06-02 12:00Z')")
	const days = "SELECT window_start, count(*) FROM TUMBLE(e, at, INTERVAL '1 day') GROUP BY 1"
	s.warns(days, "")
	s.run("INSERT INTO e VALUES ('2024-06-01 10:00Z'), ('2024-06-01 11:00Z')")
	for _, statement := range []string{
		days, "CREATE TABLE days AS " + days, "DELETE FROM days; INSERT INTO days " + days, "BEGIN; DECLARE c CURSOR FOR " + days + "; FETCH ALL c; COMMIT", "COPY (" + days + ") TO STDOUT",
		"SELECT count(*) FROM HOP(e, at, INTERVAL '1 hour', INTERVAL '2 hours') GROUP BY window_start",
		"SELECT count(*) FROM SESSION(e, at, INTERVAL '1 hour') GROUP BY window_start",
		"SELECT * FROM e MATCH_RECOGNIZE (ORDER BY at MEASURES a.at AS first PATTERN (a) DEFINE a AS true) m",
	} {
		s.warns(statement, "dropped 2 late rows")
	}
	s.run("CREATE METRIC per_day AS SELECT count(*) AS value FROM TUMBLE(e, at, INTERVAL '1 day') GROUP BY window_start")
	for _, statement := range []string{"SELECT * FROM promql('per_day')", "SELECT * FROM promql('per_day'), e", "CREATE TABLE per_days AS SELECT value FROM promql('per_day')"} {
		s.warns(statement, `"per_day": the query dropped 2 late rows`)
	}
	s.warns("SELECT count(*) FROM e a JOIN e b ON b.at BETWEEN a.at AND a.at + INTERVAL '1 minute'", "late rows")
	const all = "(SELECT at + INTERVAL '0' AS at FROM e)"
	s.expect("SELECT count(*) FROM TUMBLE("+all+", at, INTERVAL '1 day')", "3")
	s.expect("SELECT count(*) FROM "+all+" a JOIN "+all+" b ON b.at BETWEEN a.at AND a.at + INTERVAL '1 minute'", "3")
}

func timeZones(s *session) {
	s.run("SET TIME ZONE 'Europe/Berlin'; CREATE STREAM sales (at TIMESTAMPTZ, local TIMESTAMP)")
	s.expect("SELECT time_bucket('1 day', TIMESTAMPTZ '2024-06-15 10:00Z')", "2024-06-15 02:00:00+02")
	s.expect("SELECT time_bucket('1 month', TIMESTAMPTZ '2024-05-31 23:00Z')", "2024-05-01 02:00:00+02")
	s.warns("CREATE MATERIALIZED VIEW daily AS SELECT at::date, count(*) FROM sales GROUP BY 1", "time zone Europe/Berlin")
	s.warns("CREATE ALERT nightly AS SELECT count(*) FROM sales WHERE extract(hour FROM at) < 5 AND at > now() - INTERVAL '1 hour' HAVING count(*) > 0", "time zone Europe/Berlin")
	s.warns("CREATE MATERIALIZED VIEW today AS SELECT at FROM sales WHERE at >= current_date", "time zone Europe/Berlin")
	s.warns("CREATE MATERIALIZED VIEW june AS SELECT at FROM sales WHERE at >= '2024-06-01'", "read in UTC")
	s.warns("CREATE VIEW july AS SELECT at FROM sales WHERE at >= '2024-07-01'", "read in UTC")
	s.warns(`CREATE MATERIALIZED VIEW anywhere AS SELECT (at AT TIME ZONE 'Europe/Berlin')::date AS day, date_trunc('hour', at), local::date, extract(epoch FROM at)
		FROM sales WHERE at > now() - INTERVAL '5 minutes' AND at > '2024-06-01Z'`, "")
}

func paddedTexts(s *session) {
	s.run("CREATE TABLE fixed (v CHAR(4)); CREATE TABLE padded (v VARCHAR(4) PRIMARY KEY, t TEXT); INSERT INTO fixed VALUES ('ab  '); INSERT INTO padded VALUES ('ab  ', 'ab  ')")
	s.expect("SELECT count(*) FROM fixed JOIN padded USING (v)", "1")
	for _, condition := range []string{
		"f.v = p.v", "p.v <= f.v", "f.v <> p.t", "f.v IS NOT DISTINCT FROM p.v", "f.v IN (SELECT v FROM padded)", "p.v IN (f.v, 'x')", "f.v IN ('ab ', 'x')",
		"f.v = coalesce(p.v, '')", "nullif(f.v, p.v) IS NULL", "(f.v, 1) = (p.v, 1)", "f.v = p.t::varchar", "f.v = p.t::char(4)", "p.v = 'ab'::char(3)",
		"f.v::text <> p.v", "f.v <> p.v::text", "CASE f.v WHEN p.v THEN true END",
	} {
		s.expect("SELECT count(*) FROM fixed f, padded p WHERE "+condition, "1")
	}
}

func localFrames(s *session) {
	// In Berlin, March 31 has 23 hours, and October 27 has 25.
	s.run(`SET TIME ZONE 'Europe/Berlin'; CREATE TABLE noons (at TIMESTAMPTZ PRIMARY KEY, day DATE, local TIMESTAMP);
		INSERT INTO noons SELECT t, t, t FROM unnest('{2024-03-30 11:30, 2024-03-31 12:00, 2024-10-26 12:00, 2024-10-27 12:00}'::timestamp[]) t;
		INSERT INTO noons VALUES ('2024-10-28 12:00', '2024-10-28', '2024-10-28 12:00')`)
	for frame, want := range map[string]string{
		"at RANGE '1 day' PRECEDING": "1; 1; 1; 2; 2", "at RANGE '24 hours' PRECEDING": "1; 2; 1; 1; 2", "at DESC RANGE '1 day' PRECEDING": "1; 1; 2; 2; 1",
		"local RANGE '1 day' PRECEDING": "1; 1; 1; 2; 2", "local RANGE '24 hours' PRECEDING": "1; 1; 1; 2; 2", "day RANGE '1 day' PRECEDING": "1; 2; 1; 2; 2",
	} {
		s.expect("SELECT count(*) OVER (ORDER BY "+frame+") FROM noons ORDER BY at", want)
	}
	s.expect(`SELECT max(n) FROM (SELECT count(pad) OVER (ORDER BY at RANGE '1 day' PRECEDING) AS n FROM (SELECT TIMESTAMPTZ '2024-10-01' + g * INTERVAL '1 min' AS at,
		repeat(md5(g::text), 8) AS pad FROM generate_series(1, 50000) g) spilled) s`, "1501")
	s.warns("CREATE MATERIALIZED VIEW zoned_frames AS SELECT count(*) OVER (ORDER BY at RANGE '1 day' PRECEDING) FROM noons", "time zone Europe/Berlin")
	s.warns("CREATE MATERIALIZED VIEW plain_frames AS SELECT count(*) OVER (ORDER BY day RANGE '1 day' PRECEDING) FROM noons", "")

	const path = `'$ ? (@.datetime() == "2024-10-28T11:00:00+00".datetime())'`
	s.expect("SELECT count(*) FROM noons WHERE jsonb_path_exists_tz(to_jsonb(local), "+path+")", "1")
	s.expect("SELECT count(*) FROM noons, jsonb_path_query_tz(to_jsonb(local), "+path+")", "1")
	s.expect(`SELECT jsonb_path_exists_tz('"2024-10-28 12:00:00"', `+path+")", "t")
	s.run("SET TIME ZONE 'Asia/Tokyo'")
	s.expect(`SELECT jsonb_path_match_tz('"12:00:00"', '$.datetime() == "12:00:00+09".datetime()')`, "t")
}

func localDefinitions(s *session) {
	s.run("SET TIME ZONE 'Europe/Berlin'")
	s.warns(`CREATE TABLE shifts (id SERIAL PRIMARY KEY, at TIMESTAMPTZ DEFAULT now() CHECK (at > '2024-01-01Z'), day DATE DEFAULT current_date CHECK (day > '2024-01-01'),
		CHECK (extract(hour FROM at AT TIME ZONE 'Europe/Berlin') < 24))`, "")
	for _, c := range [][2]string{
		{"CREATE TABLE shifts_1 (at TIMESTAMPTZ CHECK (extract(hour FROM at) > 8))", "CHECK (extract(hour FROM at) > 8) is computed in UTC"},
		{"CREATE TABLE shifts_2 (at TIMESTAMPTZ DEFAULT '2024-01-01')", `DEFAULT of "at" are read in UTC`},
		{"CREATE STREAM shifts_3 (t TEXT, at TIMESTAMPTZ GENERATED ALWAYS AS (t::timestamptz) STORED, WATERMARK FOR at AS at)", `column "at" is computed in UTC`},
		{"CREATE DOMAIN recent AS TIMESTAMPTZ CHECK (VALUE > '2024-01-01')", "read in UTC"},
		{"ALTER TABLE shifts ADD CHECK (at::date = day)", "computed in UTC"},
		{"ALTER TABLE shifts ALTER at SET DEFAULT '2024-06-01'", "read in UTC"},
		{"ALTER TABLE shifts ADD ends TIMESTAMPTZ DEFAULT '2024-06-01'", "read in UTC"},
		{"CREATE UNIQUE INDEX ON shifts (day) WHERE at > '2024-06-01'", "read in UTC"},
	} {
		s.warns(c[0], c[1])
	}
}

// paddedLists has the results of PostgreSQL 15.
func paddedLists(s *session) {
	s.run(`CREATE TABLE pads (c CHAR(4), d CHAR(5), v VARCHAR(4), t TEXT, cs CHAR(4)[], vs VARCHAR(4)[], ts TEXT[]);
		INSERT INTO pads VALUES ('ab', 'ab', 'ab  ', 'ab  ', '{ab}', '{"ab  "}', '{"ab  "}')`)
	for condition, want := range map[string]string{
		`c = ANY('{"ab  ", x}')`: "t", `c <> ALL('{"ab  "}')`: "f", "c = ANY(vs)": "t", "v = ANY(cs)": "t", "'ab ' = ANY(cs)": "t", "c = ANY(ARRAY['x', v])": "t",
		"v = ANY(ARRAY[c])": "t", `c = ANY('{"ab "}'::char(4)[])`: "t", "c = ANY(ts)": "f", "t = ANY(cs)": "f", "c = ANY(ARRAY['ab  '])": "f", `v = ANY('{ab}')`: "f",
		"greatest(c, v) = 'ab'": "t", "greatest(v, c) = 'ab'": "f", "greatest(v, c) = c": "t", "greatest(t, c) = c": "f", "length(greatest(c, t))": "2",
		"length(CASE WHEN c = d THEN v ELSE c END)": "2", "length(CASE WHEN c <> d THEN c ELSE v END)": "4", "length(coalesce(nullif(c, d), v))": "2",
		"length(coalesce(nullif(c, d), 'x '))": "1", "array_position(cs, v)": "1", "array_position(cs, t)": "1", "array_position(vs, c) IS NULL": "t",
		"cardinality(array_remove(cs, 'ab '))": "0", "length((ARRAY[c, v])[2])": "2",
	} {
		s.expect("SELECT "+condition+" FROM pads", want)
	}
	for query, want := range map[string]string{
		"c UNION v": "1", "c UNION t": "1", "c UNION 'ab '": "1", "'ab ' UNION c": "1", "c UNION d UNION v": "1", "c INTERSECT v": "1", "c EXCEPT v": "0",
		"v UNION c": "2", "t UNION c": "2",
	} {
		query = strings.NewReplacer("UNION", "FROM pads UNION SELECT", "INTERSECT", "FROM pads INTERSECT SELECT", "EXCEPT", "FROM pads EXCEPT SELECT").Replace(query)
		s.expect("SELECT count(*) FROM (SELECT "+query+" FROM pads) s", want)
	}
	for _, condition := range []string{"c = $1", "c = ANY($1)"} {
		for _, value := range []string{"ab", "ab", "ab", "ab "} { // the first ones fill the cache of plans
			if strings.Contains(condition, "ANY") {
				value = `{"` + value + `"}`
			}
			if r := s.ExecParams(s.t.Context(), "SELECT c FROM pads WHERE "+condition, [][]byte{[]byte(value)}, nil, nil, nil).Read(); len(r.Rows) != 1 {
				s.t.Errorf("%s with %q returns %d rows, %v", condition, value, len(r.Rows), r.Err)
			}
		}
	}
}

func volatileSource(s *session) {
	s.run("CREATE TABLE drawn (id INT PRIMARY KEY, n DOUBLE PRECISION)")
	const branches = " ON drawn.id = s.id WHEN MATCHED THEN UPDATE SET n = random() WHEN NOT MATCHED THEN INSERT VALUES (s.id, 0)"
	s.warns("MERGE INTO drawn USING (SELECT 1 AS id) s"+branches, "")
	s.warns("MERGE INTO drawn USING (SELECT id FROM generate_series(2, 9) id ORDER BY random() LIMIT 1) s"+branches, "different rows")
	s.run("CREATE VIEW lottery AS SELECT id FROM generate_series(10, 19) id WHERE random() < 2")
	s.warns("MERGE INTO drawn USING lottery s"+branches, "different rows")
	s.warns("WITH s AS (SELECT id + 10 AS id FROM lottery) MERGE INTO drawn USING s"+branches, "different rows")
}

func lateVersions(s *session) {
	s.run(`CREATE STREAM rates (currency TEXT, rate INT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (partitions = 1, idle = '200 ms');
		CREATE STREAM payments (currency TEXT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (partitions = 1, idle = '200 ms');
		CREATE MATERIALIZED VIEW converted AS SELECT r.rate FROM payments p JOIN rates FOR SYSTEM_TIME AS OF p.at AS r ON r.currency = p.currency;
		INSERT INTO rates VALUES ('usd', 1, '2024-01-01Z'); INSERT INTO payments VALUES ('usd', '2024-01-03Z'), ('eur', '2024-01-04Z')`)
	s.await("SELECT * FROM converted", "1")
	if shown := s.run("SHOW VIEWS"); strings.Contains(shown, "temporal join") {
		s.t.Errorf("no version was late: %s", shown)
	}
	s.run("INSERT INTO rates VALUES ('usd', 2, '2024-01-02Z')")
	s.await("SHOW VIEWS", "a version for 2024-01-02 00:00:00Z reached a temporal join")
}

// inQueryAndView checks the value of an expression over a text t: as a constant, as a column, and in a view.
func (s *session) inQueryAndView(text, expression, want string) {
	s.t.Helper()
	s.expect("SELECT "+expression+" FROM (SELECT '"+text+"'::text AS t) s", want)
	s.run("CREATE STREAM texts (t TEXT); INSERT INTO texts VALUES ('" + text + "'); CREATE MATERIALIZED VIEW computed AS SELECT " + expression + " FROM texts")
	s.expect("SELECT "+expression+" FROM texts", want)
	s.expect("SELECT * FROM computed", want)
	s.run("DROP STREAM texts CASCADE")
}

func wordSearch(s *session) {
	const search = "to_tsvector('simple', %s) @@ %s_tsquery('simple', '%s')"
	s.inQueryAndView("took 10 s, 0 retries, 3 hosts, 7 disks", fmt.Sprintf(search, "t", "plainto", "10.0.3.7"), "f")
	s.inQueryAndView("from 10.0.3.7: disk is full", fmt.Sprintf(search, "t", "plainto", "full,disk 10.0.3.7"), "t")
	for words, want := range map[string]string{"failed timeout": "t", "ntimeout": "f", "msg": "f", "7": "f", "b c": "f", "a b": "t"} {
		s.inQueryAndView(`{"msg": "failed\ntimeout", "list": ["a\": b\\", "c", 7]}`, fmt.Sprintf(search, "t::jsonb", "phraseto", words), want)
	}
}

func unicodeClasses(s *session) {
	s.inQueryAndView("José Müller", `regexp_replace(t, '\W+', '_', 'g')`, "José_Müller")
	s.inQueryAndView("José Müller", `regexp_replace(t, '\y', '/', 'g')`, "/José/ /Müller/")
	s.inQueryAndView("José Müller", `(regexp_match(t, '\s(\w+)'))[1]`, "Müller")
	s.inQueryAndView("é", `regexp_matches(t, '[[:lower:]]')`, "{é}")
	s.inQueryAndView("ошибка", `ARRAY[t ~ '[[:alpha:]]', t ~ '\mошибка\M', t ~ '\yшибка', t SIMILAR TO '\w+', t ~* '[[:upper:]]']`, "{t,t,f,t,t}")
	s.inQueryAndView("ошибка", `to_jsonb(t) @@ '$ like_regex "^\\w+$"'`, "t")
	s.run(`CREATE TABLE people (name TEXT CHECK (name ~ '^\w+$')); INSERT INTO people VALUES ('José')`)
}

func lanes(s *session) {
	s.run(`CREATE STREAM wide (id INT, j JSONB) WITH (partitions = 4, key = 'id');
		INSERT INTO wide SELECT g, jsonb_build_object('svc', g % 2) FROM generate_series(1, 1000) g`)
	const query = "SELECT j ->> 'svc', count(*) FROM wide GROUP BY 1 ORDER BY 1"
	s.expect(query, "0|500; 1|500")
	if plan := s.run("EXPLAIN ANALYZE " + query); strings.Contains(plan, "1000 rows") || !strings.Contains(plan, "8 rows") {
		s.t.Errorf("the gateway does not receive two groups from each partition: %s", plan)
	}
	for id := range 4 { // the plan becomes a template
		s.expect(fmt.Sprint("SELECT count(*) FROM wide WHERE id > ", 100*id), fmt.Sprint(1000-100*id))
	}
}

func sideEffects(s *session) {
	s.run("CREATE TABLE ids (id INT PRIMARY KEY); INSERT INTO ids SELECT generate_series(1, 100); CREATE SEQUENCE s")
	s.expect("SELECT id, nextval('s') FROM ids ORDER BY id DESC LIMIT 2", "100|1; 99|2")
	s.expect("SELECT id, 'n' || nextval('s') FROM ids ORDER BY -id LIMIT 1 OFFSET 1", "99|n4")
	s.expect("SELECT nextval('s') FROM ids LIMIT 2", "5; 6")
	s.expect("SELECT id % 2, count(*), nextval('s') FROM ids GROUP BY 1 ORDER BY 1 DESC FETCH FIRST 1 ROW WITH TIES", "1|50|7")
	s.expect("SELECT id, nextval('s') FROM (SELECT id FROM ids ORDER BY id DESC) q LIMIT 1", "100|8")
	s.expect("CREATE TABLE numbered AS SELECT id, nextval('s') AS n FROM ids ORDER BY id DESC; SELECT DISTINCT id + n FROM numbered", "109")
	s.expect("SELECT nextval('s') FROM ids ORDER BY 1 DESC LIMIT 1", "208")
	s.expect("SELECT setval('s', id) FROM ids ORDER BY id DESC LIMIT 1; SELECT nextval('s')", "101")
	for i, column := range []string{"SERIAL", "INT DEFAULT nextval('s') - 101"} {
		s.expect(fmt.Sprintf("CREATE TABLE copy%d (n %s, id INT); INSERT INTO copy%[1]d (id) SELECT id FROM ids ORDER BY id DESC; SELECT DISTINCT id + n FROM copy%[1]d", i, column), "101")
	}
	s.expect("SELECT count(DISTINCT n), count(DISTINCT u) FROM (SELECT nextval('s') AS n, gen_random_uuid() AS u FROM (SELECT id % 2 FROM ids LIMIT 50) a) b", "50|50")
	s.expect(`CREATE SEQUENCE kept; SELECT CASE WHEN count(*) = 0 THEN setval('kept', 50) END, coalesce(max(id), setval('kept', 60)) FROM ids;
		SELECT CASE WHEN id = 0 THEN setval('kept', 70) END FROM ids; SELECT nextval('kept')`, "1")
	s.expect("SELECT CASE WHEN id = 7 THEN setval('kept', 80) END FROM ids; SELECT nextval('kept')", "81")
	s.expect("CREATE SEQUENCE s7; SELECT n, n FROM (SELECT nextval('s' || id) AS n FROM ids WHERE id = 7) q", "1|1")
	s.expect("SELECT CASE nextval('s' || id) WHEN 0 THEN 'a' WHEN NULL THEN 'b' WHEN 2 THEN 'c' ELSE 'd' END FROM ids WHERE id = 7", "c")
	s.expect("SELECT nextval('s7')", "3")
	const coin = "CASE floor(random() * 2) WHEN 0 THEN 'heads' WHEN 1 THEN 'tails' END"
	s.expect("SELECT count("+coin+") FROM ids", "100")
	s.expect("CREATE TABLE coins (id INT, side TEXT DEFAULT "+coin+"); INSERT INTO coins (id) SELECT id FROM ids; INSERT INTO coins VALUES "+
		strings.Repeat("(0, "+coin+"), ", 99)+"(0, DEFAULT); SELECT count(side) FROM coins", "200")
	for range 3 { // these must not leave a cached plan
		if s.Exec(s.t.Context(), "SELECT current_setting('app.later')").Close() == nil {
			s.t.Error("an unknown setting has a value")
		}
	}
	s.run("SET app.later = 'set'")
	s.expect("SELECT current_setting('app.later')", "set")
	s.run("SELECT pg_try_advisory_lock(id) FROM generate_series(1, 2) id ORDER BY id LIMIT 1")
	s.expect("SELECT pg_advisory_unlock(1), pg_advisory_unlock(2)", "t|f")
}

func lateralAsof(s *session) {
	s.run(`CREATE TABLE trades (k TEXT, at INT); CREATE TABLE quotes (k TEXT, at INT);
		INSERT INTO trades VALUES ('a', 10); INSERT INTO quotes VALUES ('a', 5), ('a', 7), ('a', 12)`)
	const nearest = "(SELECT * FROM quotes WHERE k = t.k AND at <= t.at ORDER BY at DESC LIMIT 1) q "
	for _, right := range []string{nearest + "ON true", nearest + "USING (k)", "(SELECT * FROM quotes WHERE k = t.k) q ON t.at >= q.at", "generate_series(7, t.at, 5) q (at) ON true"} {
		s.expect("SELECT t.at, q.at FROM trades t ASOF JOIN LATERAL "+right, "10|7")
	}
}

func startingPoint(s *session) {
	const view, wait = "CREATE OR REPLACE MATERIALIZED VIEW totals %s AS SELECT sum(v) %s FROM orders", "; ALTER MATERIALIZED VIEW totals WAIT FOR REPLACEMENT"
	const now = "WITH (start = 'now')"
	s.run("CREATE STREAM orders (v INT); INSERT INTO orders VALUES (5); SELECT * FROM orders")
	s.warns(fmt.Sprintf(view, now, ""), "")
	s.expect("SELECT * FROM totals", "")
	s.expect("INSERT INTO orders VALUES (10), (20)", "")
	for _, more := range []string{", count(*)", ", count(*), max(v)"} {
		s.warns(fmt.Sprintf(view+wait, now, more), "")
		s.expect("SELECT sum, count FROM totals", "30|2")
	}
	s.warns(fmt.Sprintf(view, now, ", count(*), max(v)"), "original starting point")
	s.warns(fmt.Sprintf(view+wait, "WITH (allow_data_loss = true)", ""), "loses its starting point")
	s.expect("SELECT * FROM totals", "35")
	s.run("TRUNCATE orders")
	s.warns(fmt.Sprintf(view, "", ""), "TRUNCATE has removed")
	s.warns(fmt.Sprintf(view+wait, "WITH (start = 'now', allow_data_loss = true)", ""), "starts again")
}

func ineffectiveTTL(s *session) {
	s.run("CREATE STREAM bought (id INT); CREATE STREAM refunds (id INT); CREATE TABLE known (id INT PRIMARY KEY)")
	for i, query := range []string{
		"SELECT id FROM bought WHERE id NOT IN (SELECT DISTINCT id FROM refunds)",
		"SELECT id FROM bought JOIN known USING (id) WHERE id IN (SELECT DISTINCT id FROM refunds)",
		"SELECT b.id, EXISTS (SELECT FROM refunds r WHERE r.id = b.id) FROM bought b JOIN known USING (id)",
	} {
		definition := fmt.Sprintf("unseen%d WITH (state_ttl = '1 hour') AS %s", i, query)
		s.warns("CREATE MATERIALIZED VIEW "+definition, "unbounded")
		s.warns("CREATE MATERIALIZED VIEW IF NOT EXISTS "+definition+"; CREATE OR REPLACE MATERIALIZED VIEW "+definition, "")
	}
}

func widerArgument(s *session) {
	s.run(`CREATE TABLE items (id INT PRIMARY KEY, n INT); CREATE FUNCTION twice(x INT) RETURNS INT RETURN 2 * x;
		CREATE MATERIALIZED VIEW doubled AS SELECT id, twice(n) AS m, n FROM items; CREATE VIEW plain AS SELECT id, twice(n) FROM items`)
	s.warns("ALTER TABLE items ALTER n TYPE BIGINT", `"doubled" keeps its plan`)
	s.run("INSERT INTO items VALUES (1, 4), (2, 5000000000)")
	s.expect("SELECT * FROM doubled ORDER BY id", "1|8|4; 2||5000000000")
	s.expect("SELECT * FROM plain WHERE id = 1", "1|8")
	s.run("ALTER MATERIALIZED VIEW doubled REBUILD; ALTER MATERIALIZED VIEW doubled WAIT FOR REPLACEMENT")
	s.expect("SELECT * FROM doubled ORDER BY id", "1|8|4; 2||5000000000")
}

func TestLongLists(t *testing.T) {
	t.Parallel()
	s := connect(t, process.Start(t, "--memory", "768MiB"))
	s.expect("SELECT cardinality(a), a[654321] FROM (SELECT array_agg(-i) AS a FROM generate_series(1, 800000) i) q", "800000|-654321")
	s.expect("SELECT string_agg((i % 2)::text, '') = repeat('10', 500000) FROM generate_series(1, 1000000) i", "t")
	s.expect("SELECT cardinality(ARRAY(SELECT i % 2 FROM generate_series(1, 1000000) i))", "1000000")
	s.run(`CREATE STREAM sizes (k TEXT, n INT);
		CREATE MATERIALIZED VIEW lists AS SELECT k, cardinality(array_agg(i % 2)) FROM sizes, generate_series(1, n) i GROUP BY k;
		INSERT INTO sizes VALUES ('large', 1000000), ('small', 3)`)
	s.expect("SELECT * FROM lists ORDER BY k", "large|1000000; small|3")
}

func TestDeleteRecordsWithinBatch(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, ...string) *process.Node{"unsealed": process.Start, "sealed": process.StartWithShortIntervals} {
		t.Run(name, func(t *testing.T) {
			n := start(t, "--partitions", "1")
			s := connect(t, n)
			s.run("CREATE STREAM log (n INT)")
			before := s.run("SELECT current_tick()")
			s.run("INSERT INTO log SELECT generate_series(0, 99)")
			if s.await("EXPLAIN ANALYZE SELECT count(*) FROM log", "counted without reading"); name == "sealed" {
				s.await("EXPLAIN ANALYZE SELECT sum(n) FROM log", "column files")
			}
			client, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			deleteBelow := func(offset int64) {
				if deleted, err := kadm.NewClient(client).DeleteRecords(t.Context(), kadm.Offsets{"log": {0: {Topic: "log", At: offset}}}); err != nil || deleted.Error() != nil {
					t.Fatal(err, deleted.Error())
				}
			}
			deleteBelow(50)
			s.expect("SELECT count(*) FROM log", "50")
			s.expect("SELECT min(n), count(*) FROM log WHERE n < 60", "50|10")
			s.expect("SELECT n FROM log ORDER BY _offset LIMIT 1", "50")
			s.run("CREATE MATERIALIZED VIEW rest AS SELECT min(n), count(*) FROM log")
			s.expect("SELECT * FROM rest", "50|50")
			const resume = "BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO log AFTER TICK %s; FETCH 1 c"
			if _, err := connect(t, n).Exec(t.Context(), fmt.Sprintf(resume, before)).ReadAll(); !strings.Contains(fmt.Sprint(err), "DeleteRecords or TRUNCATE has removed") {
				t.Errorf("a subscription that has missed the records resumes with %v", err)
			}

			// A subscription that has received the removed records loses nothing.
			received := s.run("SELECT max(_tick) FROM log")
			s.run("DROP MATERIALIZED VIEW rest; INSERT INTO log VALUES (100)")
			deleteBelow(100)
			if first := s.run(fmt.Sprintf(resume, received)); !strings.HasSuffix(first, "|1|100") {
				t.Errorf("a subscription resumes with %q", first)
			}
		})
	}
}
