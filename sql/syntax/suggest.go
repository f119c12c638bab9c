package syntax

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// Suggest returns `did you mean "x"?` for the candidate nearest to name, or nothing when none is near.
func Suggest(name string, candidates []string) string {
	best, _ := Nearest(name, candidates)
	if best == "" || best == name { // what is wrong isn't this word
		return ""
	}
	return `did you mean "` + best + `"?`
}

// Nearest returns the candidate nearest to name in any case, and how many letters differ; "" when none is near. Candidates that are equally
// near are taken in the order given.
func Nearest(name string, candidates []string) (best string, distance int) {
	distance = 1 + max(1, len(name)/3)
	for _, c := range candidates {
		if d := editDistance(strings.ToLower(name), strings.ToLower(c), distance); d < min(distance, max(len(name), len(c))) {
			best, distance = c, d
		}
	}
	return best, distance
}

// otherDialect tells how what Flink, ksqlDB and RisingWave write is said here; near is the quoted word at which PostgreSQL's
// grammar gives up, and before the text up to it.
func otherDialect(before, near string) string {
	words := strings.Fields(LowerASCII(before))
	last := ""
	if len(words) > 0 {
		last = words[len(words)-1]
	}
	switch word := strings.Trim(LowerASCII(near), `"`); {
	case strings.Contains(before, "`"):
		return `names are quoted like "this"`
	case word == "table" && (last == "from" || last == "join" || strings.HasSuffix(last, "(") || strings.HasSuffix(last, ",")):
		return "a window is written TUMBLE(relation, time_column, INTERVAL '1 minute')"
	case word == "with" && strings.Contains(" "+strings.Join(words, " "), " select "):
		return "put options before the query: CREATE ... WITH (...) AS SELECT ..."
	case len(words) == 0:
		return otherStatements[word]
	case word == "changes" && last == "emit" && words[0] == "select":
		return "omit EMIT CHANGES, or create a MATERIALIZED VIEW and SUBSCRIBE TO it"
	case word == "(" && slices.Contains([]string{"tumbling", "hopping", "session"}, last):
		return "a window is written FROM TUMBLE(stream, time_column, INTERVAL '1 minute') GROUP BY ..., window_start, window_end; HOP and SESSION likewise"
	case word == "within":
		return "use an interval join: ON a.k = b.k AND b.time BETWEEN a.time AND a.time + INTERVAL '1 day'"
	case word == "as" && strings.Contains(strings.Join(words, " "), "try_cast("):
		return "use CAST; in a materialized view, a failed cast returns NULL"
	case word == "emit", word == "changes" && last == "emit":
		return "views are updated as their input changes; add WITH (emit = 'final') before AS to wait for the end of each window"
	}
	return ""
}

// otherStatements are what statements of other systems are here, by their first word.
var otherStatements = map[string]string{
	"print": "use SELECT to query a stream, or millrace read to see its raw records",
	"tail":  "use SUBSCRIBE TO name to follow a view or table",
	"use":   "there is one database; SET search_path = name chooses a schema",
	"list":  "use SHOW STREAMS or SHOW TOPICS",
	"wait":  "omit it; SHOW VIEWS reports the progress of views",
}

// OtherFunctions are functions of other systems, and what they are here.
var OtherFunctions = map[string]string{
	"ifnull": "coalesce", "nvl": "coalesce", "isnull": "IS NULL", "if": "CASE WHEN ... THEN ... ELSE ... END", "iff": "CASE WHEN ... THEN ... ELSE ... END",
	"listagg": "string_agg", "group_concat": "string_agg", "collect": "array_agg", "collect_list": "array_agg", "arg_max": "max_by", "arg_min": "min_by",
	"mz_now": "now()", "date_format": "to_char", "instr": "strpos",
	"datediff": "the difference of two dates", "timestampdiff": "TIMESTAMPDIFF(DAY, from, to)", "dateadd": "x + INTERVAL '1 day'", "timestampadd": "TIMESTAMPADD(DAY, 1, x)",
	"tumble_start": "TUMBLE(...) in FROM, and window_start", "tumble_end": "TUMBLE(...) in FROM, and window_end",
	"argmax": "max_by", "argmin": "min_by", "collect_set": "array_agg(DISTINCT x)", "countif": "count(*) FILTER (WHERE ...)", "count_if": "count(*) FILTER (WHERE ...)",
	"sum_if": "sum(x) FILTER (WHERE ...)", "latest_by_offset": "last(x ORDER BY ...)", "earliest_by_offset": "first(x ORDER BY ...)", "approx_distinct": "approx_count_distinct",
	"year": "extract(year FROM x)", "month": "extract(month FROM x)", "dayofmonth": "extract(day FROM x)", "dayofweek": "extract(dow FROM x)", "hour": "extract(hour FROM x)",
	"unix_timestamp": "extract(epoch FROM now())", "from_unixtime": "to_timestamp", "to_timestamp_ltz": "to_timestamp", "date_add": "x + INTERVAL '1 day'",
	"len": "length", "ucase": "upper", "lcase": "lower", "truncate": "trunc", "log2": "log(2, x)", "split": "string_to_array", "regexp_extract": "regexp_substr",
	"array_join": "array_to_string", "array_size": "cardinality", "array_concat": "array_cat", "explode": "unnest",
	"get_json_object": "JSON_VALUE", "extractjsonfield": "JSON_VALUE", "json_extract_string": "JSON_VALUE", "json_extract": "JSON_QUERY", "json_string": "to_jsonb(x)::text",
	"json_length": "jsonb_array_length", "digest": "sha256(x::bytea)", "gen_random_bytes": "gen_random_uuid",
	"quarter": "extract(quarter FROM x)", "week": "extract(week FROM x)", "dayofyear": "extract(doy FROM x)", "minute": "extract(minute FROM x)", "second": "extract(second FROM x)",
	"proctime": "now(); a stream's _time column contains each record's arrival time", "create_hypertable": "a plain table; every table is distributed over the cluster automatically", "by_range": "a plain table; every table is distributed over the cluster automatically",
	"add_continuous_aggregate_policy": "the view as it is; materialized views are refreshed automatically", "refresh_continuous_aggregate": "the view as it is; materialized views are refreshed automatically",
	"add_compression_policy": "a plain table; stored data is compressed automatically", "add_columnstore_policy": "a plain table; stored data is compressed automatically",
	"add_retention_policy": "the option retention of a stream: CREATE STREAM ... WITH (retention = '7 days')",
	"time_bucket_gapfill":  "time_bucket, and join generate_series(from, to, INTERVAL '5 minutes') for the buckets without rows",
	"hop_start":            "HOP(...) in FROM, and window_start", "hop_end": "HOP(...) in FROM, and window_end",
	"session_start": "SESSION(...) in FROM, and window_start", "session_end": "SESSION(...) in FROM, and window_end",
	"int4range": twoColumns, "int8range": twoColumns, "numrange": twoColumns, "daterange": twoColumns, "tsrange": twoColumns, "tstzrange": twoColumns,
	"pg_column_size": "octet_length(x::text)",
}

// twoColumns is the replacement for PostgreSQL's ranges.
const twoColumns = "both ends: x >= low AND x < high, or (low, high) OVERLAPS (low2, high2)"

// editDistance counts the insertions, deletions, replacements and swaps of neighbours (Damerau-Levenshtein, optimal
// string alignment) between a and b by bytes; at least limit when it isn't below.
func editDistance(a, b string, limit int) int {
	if len(a)-len(b) >= limit || len(b)-len(a) >= limit || len(a) > MaxNameBytes || len(b) > MaxNameBytes {
		return limit
	}
	var rows [3][MaxNameBytes + 1]int
	before, last, row := &rows[0], &rows[1], &rows[2]
	for j := range len(b) + 1 {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, last, row = last, row, before
	}
	return last[len(b)]
}

// NamesOf returns the columns' names, for Suggest.
func NamesOf(s record.Schema) []string {
	out := make([]string, len(s))
	for i, f := range s {
		out[i] = f.Name
	}
	return out
}
