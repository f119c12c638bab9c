package queries

import (
	"fmt"
	"slices"
	"strings"
)

// The queries of TestStrategies read the relation $t, which has these columns.
const columns = "id BIGINT, k TEXT, g BIGINT, n BIGINT, x FLOAT8, d NUMERIC, s TEXT, ok BOOLEAN, span INTERVAL, at TIMESTAMPTZ, doc JSONB, pad TEXT"

// rows are wide enough to spill, and span the start of daylight saving time in Europe. A third of them have the same g.
const rows = `SELECT i, repeat('k', 300) || nullif(i % 601, 7), CASE WHEN i % 3 = 0 THEN 0 ELSE nullif(i % 97, 5) END, nullif(i * 7919 % 53 - 20, 4),
	nullif(i * 31 % 47, 9) / 8.0, round(nullif(i * 13 % 41, 2) / 4.0, 2), nullif('é' || i * 17 % 29, 'é3'), nullif(i % 7, 3) < 2, i % 11 * INTERVAL '7 minutes',
	TIMESTAMPTZ '2026-03-28 00:00Z' + (i + i / 100 * 20) * INTERVAL '2 minutes', jsonb_build_object('a', i % 5, 'b', 'v' || i % 3), repeat(md5(i::text), 10)
	FROM generate_series(1, 1800) AS i`

const userAggregate = `CREATE FUNCTION mix(s BIGINT, x BIGINT) RETURNS BIGINT STRICT RETURN (s * 31 + x) % 1000003;
	CREATE AGGREGATE digest(BIGINT) (SFUNC = mix, STYPE = BIGINT)`

// The calls of all aggregates.
var (
	summing = calls(`count(*); count(n); count(*) FILTER (WHERE ok); sum(n); sum(x); sum(d); sum(span); avg(n); avg(x); avg(d); avg(span);
		min(n); max(x); min(s); max(d); max(at); bool_and(ok); bool_or(ok); every(n > -20); bit_and(n); bit_or(n); bit_xor(n);
		stddev(n); stddev_pop(x); stddev_samp(d); variance(n); var_pop(d); var_samp(x); corr(x, n); covar_pop(x, n); covar_samp(x, n);
		regr_avgx(x, n); regr_avgy(x, n); regr_count(x, n); regr_intercept(x, n); regr_r2(x, n); regr_slope(x, n); regr_sxx(x, n); regr_sxy(x, n); regr_syy(x, n);
		approx_count_distinct(n % 5); approx_percentile(x, 0.5)`)
	retaining = calls(`count(DISTINCT n); count(DISTINCT pad); count(DISTINCT n, s); count(DISTINCT s) FILTER (WHERE ok); sum(DISTINCT d); avg(DISTINCT n);
		median(x); mode() WITHIN GROUP (ORDER BY s); percentile_cont(0.9) WITHIN GROUP (ORDER BY span); percentile_disc(0.3) WITHIN GROUP (ORDER BY d);
		rank(5) WITHIN GROUP (ORDER BY n); dense_rank(5) WITHIN GROUP (ORDER BY n); percent_rank(5) WITHIN GROUP (ORDER BY n); cume_dist(5) WITHIN GROUP (ORDER BY n);
		any_value(s); first(s ORDER BY id); last(s, id); min_by(n, at); max_by(n, at); digest(n ORDER BY id);
		array_agg(n ORDER BY id DESC); array_agg(DISTINCT s); string_agg(s, ',' ORDER BY n, s); jsonb_agg(d); json_agg(ok); json_arrayagg(n);
		jsonb_object_agg(id % 4, n); json_object_agg(id % 3, s); json_objectagg((id % 2) VALUE ok)`)
	// A window function accepts neither WITHIN GROUP nor an order of its own.
	retainingOver = calls(`median(x); any_value(s); min_by(n, at); max_by(n, at); digest(n); array_agg(n); string_agg(s, ','); jsonb_agg(d); jsonb_object_agg(id, n)`)
	ranking       = calls(`row_number(); rank(); dense_rank(); percent_rank(); cume_dist(); ntile(4); lag(s); lead(n, 2, -1); lag(n) IGNORE NULLS;
		first_value(d); last_value(x); nth_value(s, 2)`)
)

func calls(list string) []string { return strings.Split(strings.Join(strings.Fields(list), " "), "; ") }

// selectList appends a clause to each call, and names the results.
func selectList(calls []string, clause string) string {
	items := make([]string, len(calls))
	for i, call := range calls {
		items[i] = fmt.Sprintf("%s%s AS c%d", call, clause, i)
	}
	return strings.Join(items, ", ")
}

// trait describes a query of the corpus.
type trait int

const (
	small   trait = 1 << iota // it need not spill
	central                   // it is not spread over nodes
	zoned                     // its result depends on the session's time zone
	streams                   // it cannot read a table
	timed                     // a view of it depends on the watermark or on the order of arrival
)

type query struct {
	name, text string
	traits     trait
}

var groupings = []query{
	{"no keys", "SELECT %s FROM $t", small | central},
	{"keys", "SELECT k, %s FROM $t WHERE id %% 601 < 250 GROUP BY k", 0},
	{"grouping sets", "SELECT k, g, grouping(k, g) AS sets, %s FROM $t WHERE id %% 601 < 250 GROUP BY GROUPING SETS ((k), (g))", 0},
	{"tumble", "SELECT k, window_start, window_end, %s FROM TUMBLE($t, at, INTERVAL '2 days') WHERE id %% 601 < 250 GROUP BY 1, 2, 3", 0},
	{"hop", "SELECT k, window_start, window_end, %s FROM HOP($t, at, INTERVAL '2 days', INTERVAL '4 days') WHERE id %% 601 < 250 GROUP BY 1, 2, 3", 0},
	{"hop without keys", "SELECT window_start, window_end, %s FROM HOP($t, at, INTERVAL '1 hour', INTERVAL '2 hours') WHERE id <= 60 GROUP BY 1, 2", small | central},
	{"cumulate", "SELECT k, window_start, window_end, %s FROM CUMULATE($t, at, INTERVAL '2 days', INTERVAL '4 days') WHERE id %% 601 < 250 GROUP BY 1, 2, 3", 0},
	{"session", "SELECT k, window_start, window_end, %s FROM SESSION($t, at, INTERVAL '1450 minutes', k) WHERE id %% 601 < 250 GROUP BY 1, 2, 3", 0},
}

var windows = []query{
	{"running", "PARTITION BY k ORDER BY id", 0},
	{"whole partition", "PARTITION BY k ORDER BY id ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING", 0},
	{"rows", "ORDER BY id ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING", central},
	{"range", "PARTITION BY g ORDER BY at RANGE BETWEEN INTERVAL '20 minutes' PRECEDING AND CURRENT ROW", 0},
	{"groups", "PARTITION BY g ORDER BY id DESC GROUPS BETWEEN 1 FOLLOWING AND 3 FOLLOWING", 0},
}

const pair = "SELECT a.id, a.pad, b.id AS other, b.k FROM $t a "

var others = []query{
	{"inner join", pair + "JOIN $t b ON a.k = b.k AND a.n < b.n", 0},
	{"left join", pair + "LEFT JOIN $t b ON a.k = b.k AND a.n < b.n", 0},
	{"right join", pair + "RIGHT JOIN $t b ON a.k = b.k AND a.ok AND a.id > b.id", 0},
	{"full join", pair + "FULL JOIN $t b ON a.k IS NOT DISTINCT FROM b.k AND a.id = b.id + 601", 0},
	{"skewed join", pair + "LEFT JOIN $t b ON a.g = b.g AND a.id + b.id = 1500", 0},
	{"cross join", pair + "JOIN $t b ON a.id > b.id * 500 WHERE b.id < 4", central},
	{"interval join", pair + "JOIN $t b ON a.k = b.k AND b.at BETWEEN a.at AND a.at + INTERVAL '30 hours'", 0},
	{"semi join", "SELECT id FROM $t a WHERE EXISTS (SELECT FROM $t b WHERE a.k = b.k AND b.n > a.n)", 0},
	{"anti join", "SELECT id FROM $t a WHERE NOT EXISTS (SELECT FROM $t b WHERE a.k = b.k AND b.n > a.n)", 0},
	{"not in", "SELECT id FROM $t WHERE k NOT IN (SELECT k FROM $t WHERE n > 20 AND k IS NOT NULL)", central},
	{"scalar subquery", "SELECT id, (SELECT count(*) FROM $t b WHERE a.k = b.k AND ok) AS c FROM $t a", 0},
	{"lateral join", pair + "LEFT JOIN LATERAL (SELECT * FROM $t WHERE k = a.k ORDER BY n, id LIMIT 1) b ON true", 0},
	{"asof join", pair + "ASOF LEFT JOIN $t b ON a.g = b.g AND a.at > b.at", central},
	{"temporal join", pair + "LEFT JOIN $t FOR SYSTEM_TIME AS OF a.at AS b ON b.g = a.n", central | streams | timed},
	{"distinct", "SELECT DISTINCT k, ok FROM $t", 0},
	{"distinct on", "SELECT DISTINCT ON (k) k, pad FROM $t ORDER BY k, n, id", 0},
	{"top rank", "SELECT * FROM (SELECT pad, rank() OVER (PARTITION BY k ORDER BY ok) AS r FROM $t) q WHERE r <= 2", 0},
	{"top dense rank", "SELECT * FROM (SELECT pad, dense_rank() OVER (PARTITION BY g ORDER BY ok) AS r FROM $t) q WHERE r <= 2", 0},
	{"limit", "SELECT k, pad FROM $t ORDER BY n, id LIMIT 900 OFFSET 100", central},
	{"union", "SELECT k FROM $t UNION SELECT pad FROM $t", 0},
	{"intersect", "SELECT k FROM $t INTERSECT ALL SELECT k FROM $t WHERE n > 0", 0},
	{"except", "SELECT k FROM $t EXCEPT SELECT k FROM $t WHERE n > 20", 0},
	{"rows of sessions", "SELECT pad, window_start, window_end FROM SESSION($t, at, INTERVAL '1450 minutes', k)", 0},
	{"elements", "SELECT id, pad, array_agg(-e) AS list, string_agg(nullif(e, 2)::text, '') FILTER (WHERE e <> 4) AS text FROM $t, generate_series(1, n) e GROUP BY 1, 2", 0},
	{"json keys", "SELECT doc ->> 'b' AS b, pad, sum((doc -> 'a')::int) FROM $t GROUP BY 1, 2", 0},
	{"recursion", "WITH RECURSIVE r (id) AS (VALUES (1::bigint) UNION SELECT t.id FROM r JOIN $t t ON t.id / 8 = r.id) SELECT * FROM r", small | central},
	{"pattern", "SELECT * FROM $t MATCH_RECOGNIZE (PARTITION BY k ORDER BY at MEASURES a.id AS first, sum(b.n) AS total PATTERN (a b+) DEFINE b AS b.n > a.n) m", central | timed},
	{"buckets", `SELECT k, time_bucket('1 day', at) AS day, time_bucket('2 months', at) AS month, time_bucket('1 week', at, INTERVAL '1 day') AS week,
		time_bucket('1 day', at, 'Asia/Tokyo') AS local, date_trunc('minute', at) AS minute, count(*) FROM $t GROUP BY 1, 2, 3, 4, 5, 6`, 0},
	{"local days", "SELECT k, at::date, max(extract(hour FROM at)), min(to_char(at + INTERVAL '1 day', 'DD HH24')) FROM $t WHERE at::date <> '2026-03-29' GROUP BY 1, 2", zoned},
	{"local join", pair + "JOIN $t b ON a.k = b.k AND date_trunc('day', a.at) + INTERVAL '1 day' = date_trunc('day', b.at) WHERE a.at >= '2026-03-28 12:00'", zoned},
}

// corpus returns every aggregate under every grouping and window, and the other queries.
func corpus() (all []query) {
	for _, g := range groupings {
		all = append(all,
			query{g.name + " with sums", fmt.Sprintf(g.text, selectList(summing, "")), g.traits},
			query{g.name + " with values", fmt.Sprintf(g.text, selectList(retaining, "")), g.traits})
	}
	for _, w := range windows {
		list := selectList(slices.Concat(summing, retainingOver, ranking), " OVER w")
		all = append(all, query{"over " + w.name, "SELECT id, k, pad, " + list + " FROM $t WHERE id % 601 < 200 WINDOW w AS (" + w.text + ")", w.traits})
	}
	return append(all, others...)
}
