package isolation

// tables are the relations that the recipes read.
const tables = `CREATE STREAM ev (id BIGINT, k BIGINT, pad TEXT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second');
	CREATE TABLE dim (id BIGINT PRIMARY KEY, k BIGINT, pad TEXT)`

// functions are the user-defined functions that the recipes of the generator and the benchmark call.
const functions = `CREATE FUNCTION glue(s TEXT, x TEXT) RETURNS TEXT RETURN s || x; CREATE AGGREGATE glued(TEXT) (SFUNC = glue, STYPE = TEXT, INITCOND = '');
	CREATE FUNCTION twice(s TEXT, x BIGINT) RETURNS TEXT RETURN s || s; CREATE AGGREGATE doubled(BIGINT) (SFUNC = twice, STYPE = TEXT, INITCOND = 'x');
	CREATE FUNCTION spin(n BIGINT) RETURNS BIGINT LANGUAGE javascript AS $$ let s = 0; for (let i = 0; i < n; i++) s += i % 3; return s $$;
	CREATE FUNCTION endless(n BIGINT) RETURNS BIGINT LANGUAGE javascript AS $$ for (;;) {} $$;
	CREATE FUNCTION hoard(n BIGINT) RETURNS BIGINT LANGUAGE javascript AS $$ const a = []; for (let i = 0; i < n; i++) a.push('x'.repeat(100000) + i); return a.length $$;
	CREATE FUNCTION blow(s TEXT) RETURNS TEXT LANGUAGE javascript AS $$ return s.repeat(1 + Math.floor(4000000 / (s.length + 1))) $$`

// recipe is a query that makes some operators hold much. {in} stands for a relation with the columns of ev.
type recipe struct {
	options string // of the view
	query   string
	alert   bool
	adHoc   bool // it can only be a query
}

// recipes cover every kind of operator; see TestOperatorsAccountForMemory.
var recipes = []recipe{
	{query: "SELECT id, pad || pad AS pad FROM {in} e WHERE id >= 0"},
	{query: "SELECT pad, id, count(*) FROM {in} e GROUP BY pad, id"},
	{query: "SELECT k, string_agg(pad, ',' ORDER BY id) AS a, count(DISTINCT pad) AS b FROM {in} e GROUP BY k"},
	{query: "SELECT id % 1000 AS g, array_agg(pad ORDER BY id) AS a, jsonb_agg(pad ORDER BY id) AS b, max(pad) AS c FROM {in} e GROUP BY 1"},
	{query: "SELECT k, percentile_cont(0.5) WITHIN GROUP (ORDER BY id) AS a, mode() WITHIN GROUP (ORDER BY pad) AS b, approx_count_distinct(pad) AS c FROM {in} e GROUP BY k"},
	{query: "SELECT k, id, pad, count(*) FROM {in} e GROUP BY CUBE (k, id, pad)"},
	{query: "SELECT DISTINCT id, pad FROM {in} e"},
	{query: "SELECT id, pad FROM {in} e UNION ALL SELECT id, pad FROM dim"},
	{query: "SELECT id, pad FROM {in} e EXCEPT ALL SELECT id, pad FROM dim"},
	{query: "SELECT e.id, e.pad, d.pad AS other FROM {in} e JOIN dim d ON d.id = e.id"},
	{query: "SELECT e.id, e.pad, b.id AS second, c.id AS third FROM {in} e JOIN dim b USING (pad) JOIN dim c USING (pad)"},
	{query: "SELECT a.id, b.pad FROM {in} a FULL JOIN ev b ON a.id = b.id AND a.pad <= b.pad"},
	{query: "SELECT id, pad FROM {in} e WHERE pad NOT IN (SELECT pad FROM dim)"},
	{query: "SELECT e.id, e.pad, d.pad AS other FROM ev e JOIN dim FOR SYSTEM_TIME AS OF e._time AS d ON d.id = e.id"},
	{query: "SELECT a.id, a.pad, b.pad AS other FROM {in} a ASOF JOIN ev b ON a.k = b.k AND a.at >= b.at"},
	{query: "SELECT id, pad, lag(pad) OVER (PARTITION BY k ORDER BY id) AS before, percent_rank() OVER (PARTITION BY k ORDER BY id) AS r FROM {in} e"},
	{query: "SELECT id, max(pad) OVER (PARTITION BY k ORDER BY id ROWS 5 PRECEDING) AS m FROM {in} e"},
	{options: "emit = 'final'", query: "SELECT id, pad, lag(pad) OVER (PARTITION BY k ORDER BY at) AS before FROM ev"},
	{query: "SELECT * FROM (SELECT id, pad, row_number() OVER (PARTITION BY id / 1000 ORDER BY pad, id) AS n FROM {in} e) r WHERE n <= 1000"},
	{query: "SELECT id, pad FROM {in} e ORDER BY pad, id LIMIT 1000000"},
	{adHoc: true, query: "SELECT id, pad FROM {in} e ORDER BY pad, id"},
	{options: "state_ttl = '1 hour'", query: "SELECT id, pad FROM (SELECT *, row_number() OVER (PARTITION BY id ORDER BY _time) AS n FROM ev) r WHERE n = 1"},
	{options: "state_ttl = '1 hour'", query: "SELECT id, max(pad) FROM ev GROUP BY id"},
	{options: "retention = '1 hour'", query: "SELECT window_start, id, max(pad) FROM TUMBLE(ev, at, INTERVAL '1 minute') GROUP BY window_start, window_end, id"},
	{query: "SELECT window_start, pad, count(*) FROM HOP(ev, at, INTERVAL '1 minute', INTERVAL '3 minutes') GROUP BY window_start, window_end, pad"},
	{options: "emit = 'final'", query: "SELECT window_start, id, pad FROM TUMBLE(ev, at, INTERVAL '1 minute')"},
	{options: "emit = 'final'", query: "SELECT window_start, pad, count(*) FROM TUMBLE(ev, at, INTERVAL '1 minute') GROUP BY window_start, window_end, pad"},
	{query: "SELECT window_start, pad, count(*) FROM SESSION(ev, at, INTERVAL '1 minute', pad) GROUP BY window_start, window_end, pad"},
	{query: "SELECT window_start, id, pad FROM SESSION(ev, at, INTERVAL '1 minute', k)"},
	{query: "SELECT * FROM ev MATCH_RECOGNIZE (PARTITION BY id ORDER BY at MEASURES a.pad AS pad PATTERN (a b?) DEFINE a AS k >= 0, b AS pad > a.pad)"},
	{query: "SELECT id, pad FROM {in} e WHERE at > now() - INTERVAL '1000 days'"},
	{query: "SELECT id, part FROM {in} e, unnest(ARRAY[pad, upper(pad)]) AS part"},
	{query: "SELECT v.n, e.pad FROM {in} e JOIN (VALUES (0), (1), (2)) v(n) ON v.n = e.k"},
	{query: "SELECT t FROM generate_series(TIMESTAMPTZ '2020-01-01', now(), INTERVAL '1 day') t"},
	{query: "WITH RECURSIVE r(id, n, pad) AS (SELECT id, 0, pad FROM {in} e UNION SELECT id, n + 1, pad FROM r WHERE n < 1) SELECT * FROM r"},
	{query: "WITH RECURSIVE r(id, n, pad) AS (SELECT id, 0, pad FROM {in} e UNION ALL SELECT id, n + 1, pad FROM r WHERE n < 1) SELECT * FROM r"},
	{alert: true, query: "SELECT id, max(pad) AS pad FROM {in} e GROUP BY id"},
}

// explosive are recipes whose result is many times as large as their input, or that call functions.
var explosive = []recipe{
	{query: "SELECT id, string_agg(pad, ',') OVER (PARTITION BY k ORDER BY id) AS path FROM {in} e"},
	{query: "SELECT id, array_agg(pad) OVER (PARTITION BY k) AS everything FROM {in} e"},
	{query: "SELECT id, first_value(pad) OVER (ORDER BY id) AS first FROM {in} e, generate_series(1, 100) g"},
	{query: "SELECT window_start, pad, count(*) FROM HOP(ev, at, INTERVAL '1 second', INTERVAL '1 hour') GROUP BY window_start, window_end, pad"},
	{query: "SELECT window_start, max(pad), string_agg(pad, '' ORDER BY id) FROM HOP(ev, at, INTERVAL '1 second', INTERVAL '1 hour') GROUP BY window_start, window_end"},
	{query: "SELECT window_start, id, pad FROM HOP(ev, at, INTERVAL '1 second', INTERVAL '1 hour')"},
	{query: "SELECT a.pad, b.id FROM {in} a, ev b"},
	{query: "SELECT a.k, count(DISTINCT a.pad || b.pad) FROM {in} a JOIN ev b ON a.k = b.k GROUP BY a.k"},
	{query: "SELECT k, length(glued(pad ORDER BY id)) AS n FROM {in} e GROUP BY k"},
	{query: "SELECT k, length(doubled(id ORDER BY id)) AS n FROM {in} e GROUP BY k"},
	{query: "SELECT id, glued(pad) OVER (PARTITION BY k ORDER BY id) AS path FROM {in} e"},
	{query: "SELECT id, repeat(left(pad, 100), 100000) AS pad FROM {in} e"},
	{query: "SELECT id, lpad(pad, 4000000, '€') AS pad, array_fill(left(pad, 100), ARRAY[50000]) AS copies FROM {in} e"},
	{query: "SELECT id, md5(concat(p, p, p, p, p, p, p, p, p, p, p, p, p, p, p, p, p, p, p, p)) AS h FROM (SELECT id, repeat(left(pad, 100), 150000) AS p FROM {in} e) r"},
	{query: "SELECT id, length(regexp_replace(left(pad, 30000), '.', left(pad, 30000), 'g')) AS n FROM {in} e"},
	{query: "SELECT id, c FROM {in} e, regexp_split_to_table(left(pad, 500000), '') AS c"},
	{query: "SELECT id, string_to_array(pad, NULL) AS a, array_fill(left(pad, 100), ARRAY[100000]) AS b FROM {in} e"},
	{query: "SELECT id, jsonb_build_object('a', pad, 'b', pad, 'c', to_jsonb(ARRAY[pad, pad, pad, pad])) AS doc FROM {in} e"},
	{query: "SELECT id, pad, g FROM {in} e, generate_series(1, 1000000) g"},
	{query: "WITH RECURSIVE r(n, pad) AS (SELECT 0, pad FROM {in} e UNION ALL SELECT n + 1, pad || pad FROM r) SELECT n, length(pad) FROM r"},
	{query: "WITH RECURSIVE r(n) AS (SELECT id FROM {in} e UNION SELECT 2 * n + b FROM r, (VALUES (0), (1)) v(b) WHERE n < 1e15) SELECT count(*) FROM r"},
	{query: "SELECT * FROM ev MATCH_RECOGNIZE (PARTITION BY k ORDER BY at MEASURES string_agg(a.pad, '') AS pads AFTER MATCH SKIP TO NEXT ROW PATTERN (a{1,900}) DEFINE a AS id >= 0)"},
	{query: "SELECT sum(hoard(1000 + id)) FROM {in} e"},
	{query: "SELECT id, blow(left(pad, 1000)) AS pad FROM {in} e"},
}
