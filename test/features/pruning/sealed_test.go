package pruning

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

var fileText = regexp.MustCompile(`(?:column files:|,) (\d+) (read|skipped by [a-zA-Z ]+)`)

// fileCounts returns how many column files a query has read, and skipped by each kind of index.
func fileCounts(node *process.Node, query string) map[string]int {
	counts := map[string]int{}
	for _, row := range node.SQL("EXPLAIN ANALYZE %s", query) {
		if at := strings.Index(row[0], "column files:"); at >= 0 {
			for _, m := range fileText.FindAllStringSubmatch(row[0][at:], -1) {
				n, _ := strconv.Atoi(m[1])
				counts[strings.TrimSpace(m[2])] += n
			}
		}
	}
	return counts
}

// awaitFiles waits until a scan of a stream reads at least a number of column files.
func awaitFiles(t *testing.T, node *process.Node, stream string, files int) {
	t.Helper()
	process.Eventually(t, func() error {
		if counts := fileCounts(node, "SELECT sum(n) FROM "+stream); counts["read"] < files {
			return fmt.Errorf("%s has the column files %v, want %d", stream, counts, files)
		}
		return nil
	})
}

// sameRows fails unless two queries return the same rows at one tick.
func sameRows(t *testing.T, node *process.Node, query, oracle string) {
	t.Helper()
	const difference = "(SELECT a::text FROM (%[1]s) AS a EXCEPT ALL SELECT b::text FROM (%[2]s) AS b) UNION ALL (SELECT 'missing ' || b::text FROM (%[2]s) AS b EXCEPT ALL SELECT 'missing ' || a::text FROM (%[1]s) AS a) LIMIT 3"
	if rows := node.SQL(difference, query, oracle); len(rows) > 0 {
		t.Fatalf("%s\ndiffers from %s\nin %q", query, oracle, rows)
	}
}

const (
	typedColumns = "n BIGINT, k TEXT, at TIMESTAMPTZ, status BIGINT, x DOUBLE PRECISION, price NUMERIC, ok BOOLEAN, id UUID, ip INET, message TEXT, attrs JSONB, tags TEXT[]"
	// The oracle is a view, which has decoded the batches as they arrived.
	copiedColumns = "n, k, at, status, x, price, ok, id, ip, message, attrs, tags, _offset AS o, _partition AS p, _tick AS tick, _time AS time, _timestamp AS stamp, _key AS key, _headers AS headers"
)

func choose[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// awkwardJSON returns a record with varying key order, spacing and spellings, duplicate and missing keys, and sometimes invalid values.
func awkwardJSON(rng *rand.Rand, n int) []byte {
	words := []string{"timeout", "Timeout", "İSTANBUL", `caf\u00e9`, "50%", "a_b", fmt.Sprint("order", n), strings.Repeat("padding ", 60)}
	members := []string{
		fmt.Sprintf(`"n":%d`, n), fmt.Sprintf(`"k": "k%d"`, rng.IntN(5)), fmt.Sprintf(`"at" : %q`, epoch.Add(time.Duration(n-rng.IntN(2)*rng.IntN(30))*time.Second).Format(time.RFC3339)),
		`"status":` + choose(rng, "200", "200", "200", `"404"`, fmt.Sprint(500+n/700)), `"x":` + choose(rng, "1.5", "15e-1", "-0.0", `"NaN"`, fmt.Sprint(float64(n)/8), "0.1"),
		`"price":` + choose(rng, "1.0", "1.00", "1e2", fmt.Sprint(n, ".25")), `"ok":` + choose(rng, "true", "false", "null"),
		fmt.Sprintf(`"id":"%032x"`, uint64(n)*0x9e3779b97f4a7c15), fmt.Sprintf(`"ip":"10.0.%d.%d"`, n%7, n%251),
		fmt.Sprintf(`"message":"%s %s, %s %d"`, choose(rng, words...), choose(rng, words...), strings.Repeat("rare ", 1/(1+n%997)), rng.IntN(1000)),
		`"attrs":` + choose(rng, `{}`, `null`, fmt.Sprintf(`{"user": %d, "region":"r%d"}`, n*7919%5000, n/500), fmt.Sprintf(`{"region":"x","region":"r0","k%d":{"a":[1]}}`, n%300)),
		`"tags":` + choose(rng, `[]`, `["a",null]`), `"unknown":[1, {"n": 2}]`, `"added":` + fmt.Sprint(n%3),
	}
	switch rng.IntN(200) {
	case 0:
		members = append(members, `"status":"not a number"`)
	case 1:
		members = append(members, `"k":null`, `"attrs":["region"]`)
	case 2:
		return []byte(`{"n": 1`)
	case 3, 4, 5:
		rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		members = members[rng.IntN(5):]
	}
	return []byte("{" + strings.Join(members, choose(rng, ",", ",", " ,\n")) + "}")
}

// condition returns a predicate whose constants are near those of record n.
func condition(rng *rand.Rand, n int) string {
	op := choose(rng, "=", "=", "<", ">=", "<>")
	return choose(rng,
		fmt.Sprint("n ", op, n), fmt.Sprint(n, op, " n"), fmt.Sprintf("n IN (%d, %d, NULL)", n, n/2), fmt.Sprint("o ", op, n/4), "p = 1",
		fmt.Sprint("status ", op, 499+n/700), fmt.Sprint("x ", op, float64(n)/8), "x "+op+" 'NaN'", "x "+op+" 0", "price "+op+" 1.000", "ok", "ok IS NULL", "k IS NULL",
		"k "+op+" 'k3'", "key = 'k1'", "length(k) = 2",
		fmt.Sprintf("id %s '%032x'", op, uint64(n)*0x9e3779b97f4a7c15), fmt.Sprintf("ip %s '10.0.%d.%d'", op, n%7, n%251),
		fmt.Sprintf("at %s '%s'", op, epoch.Add(time.Duration(n)*time.Second).Format(time.RFC3339)),
		"message LIKE '"+choose(rng, "%rare%", "%ar_ %", `%50\%%`, "timeout %", "%café,%", "%order"+strconv.Itoa(n)+" %", "%der"+strconv.Itoa(n)+"%")+"'",
		"message ILIKE '"+choose(rng, "%RARE%", "%istanbul%", "%A_B%")+"'", "lower(message) LIKE '%istanbul,%'",
		"to_tsvector('simple', message) @@ websearch_to_tsquery('simple', '"+choose(rng, "rare", "-rare", "rar", fmt.Sprint("order", n, " or rare"), `"timeout café"`)+"')",
		"to_tsvector('english', message) @@ to_tsquery('english', '"+choose(rng, "rarely", "!rares", "timeouts <-> the <-> rare", "timeouts <2> !rare", fmt.Sprint("order", n, " | cafés"), "ra:*")+"')",
		fmt.Sprintf("attrs ->> 'user' = '%d'", n*7919%5000), fmt.Sprintf("attrs ->> 'region' = 'r%d'", n/500), "attrs ? 'region'", "attrs -> 'absent' IS NULL",
		`attrs @> '{"region": "r0"}'`, fmt.Sprintf("attrs #>> '{k%d,a,0}' = '1'", n%300), "'a' = ANY (tags)", "headers ->> 'h' = 'v1'")
}

// TestSealedEqualsUnsealed compares queries over small column files with the same queries over rows that were never sealed.
func TestSealedEqualsUnsealed(t *testing.T) {
	t.Parallel()
	ctx, rng := t.Context(), rand.New(rand.NewPCG(systems.Seed(t), 2))
	node := process.StartWithShortIntervals(t, "--partitions", "3")
	node.SQL("CREATE STREAM events (%s, WATERMARK FOR at AS at - INTERVAL '5 seconds') WITH (key = 'k', partitions = %d)", typedColumns, eventPartitions)
	const windows = "SELECT window_start, count(*) AS c, sum(n) AS s FROM TUMBLE(events, at, INTERVAL '10 seconds') GROUP BY window_start"
	node.SQL("CREATE MATERIALIZED VIEW windows AS %s", windows)
	h, seen := newHistory(t, node, rng), map[string]int{}
	node.SQL("CREATE MATERIALIZED VIEW unsealed AS SELECT %s FROM events", copiedColumns)
	created := node.SQL("SELECT current_tick(), count(*) FROM unsealed")[0][0]
	for round, changes := range [][]string{nil, {"ADD COLUMN added BIGINT DEFAULT 7"}, {"DROP COLUMN added", "ADD COLUMN added TEXT"}} {
		for _, change := range changes {
			node.SQL("ALTER STREAM events %s", change)
		}
		firstOfRound := h.next
		for range 16 {
			records, partition := make([]*kgo.Record, 1+rng.IntN(choose(rng, 20, 400))), rng.Int32N(eventPartitions)
			for i := range records {
				records[i] = &kgo.Record{Partition: partition, Value: awkwardJSON(rng, h.next), Timestamp: epoch}
				if h.next++; h.next%5 == 0 {
					records[i].Headers = []kgo.RecordHeader{{Key: "h", Value: fmt.Append(nil, "v", h.next%3)}}
				}
			}
			if h.must(h.plain.ProduceSync(ctx, records...).FirstErr()); rng.IntN(4) == 0 {
				h.step(ctx)
			}
		}
		awaitFiles(t, node, "events", 6*(round+1))
		sameRows(t, node, windows, "SELECT * FROM windows")
		sameWhenFollowed(t, node, created)
		if round > 0 {
			fill := []string{1: "7", 2: "NULL::text"}[round]
			sameRows(t, node, fmt.Sprint("SELECT DISTINCT added FROM events WHERE n < ", firstOfRound), "SELECT "+fill)
			sameRows(t, node, fmt.Sprint("SELECT DISTINCT added::bigint - n % 3 FROM events WHERE tags IS NOT NULL AND added::bigint <> 7 AND n >= ", firstOfRound), "SELECT 0")
		}
		for view, query := range map[string]string{"windows": windows, "unsealed": "SELECT " + copiedColumns + " FROM events"} {
			node.SQL("CREATE MATERIALIZED VIEW backfilled AS %s", query)
			sameRows(t, node, "SELECT * FROM backfilled", "SELECT * FROM "+view)
			node.SQL("DROP MATERIALIZED VIEW backfilled")
		}
		for range testsize.Pick(25, 400) {
			n := rng.IntN(h.next)
			where := fmt.Sprintf(choose(rng, "%s%.0s", "%s%.0s", "(%s) AND (%s)", "%s OR %s", "NOT (%s) AND (%s)"), condition(rng, n), condition(rng, n))
			query := "SELECT " + choose(rng, "*", "n, message", "count(*)", "count(DISTINCT mod(n, 1000)), sum(DISTINCT status)", "attrs ->> 'region', n", "count(attrs -> 'user'), max(message)") + " FROM %s WHERE "
			sealed := fmt.Sprintf(query, "(SELECT "+copiedColumns+" FROM events) AS e") + where
			sameRows(t, node, sealed, fmt.Sprintf(query, "unsealed")+where)
			for outcome, files := range fileCounts(node, sealed) {
				seen[outcome] += files
			}
		}
	}
	if log := node.Log(); strings.Contains(log, "level=ERROR") {
		t.Errorf("the node has logged errors:\n%s", log)
	}
	if seen["read"] == 0 || len(seen) < 3 {
		t.Errorf("the queries hardly used column files: %v", seen)
	}
}

// TestSkipsColumnFiles checks which index excludes the files that a query does not need, and that files with a damaged index are replaced.
func TestSkipsColumnFiles(t *testing.T) {
	t.Parallel()
	const files, rows = 20, 750 // each INSERT is one batch
	node := process.StartWithShortIntervals(t, "--partitions", "1")
	node.SQL("CREATE STREAM logs (n BIGINT, level TEXT, trace TEXT, message TEXT, attrs JSONB, pad BYTEA)")
	for i := range files {
		node.SQL(`INSERT INTO logs SELECT i, CASE i %% 2 WHEN 0 THEN 'debug' ELSE CASE WHEN i = 7001 THEN 'fatal' ELSE 'warning' END END, md5(i::text),
			'the request was served, number ' || i * 1001 || CASE WHEN i = 7001 THEN ', but deadlocked' ELSE '' END, jsonb_build_object('span', md5(i::text)),
			decode(md5(i || 'a') || md5(i || 'b') || md5(i || 'c') || md5(i || 'd'), 'hex')
			FROM generate_series(%d, %d) AS g (i)`, i*rows, (i+1)*rows-1)
	}
	awaitFiles(t, node, "logs", files)
	for where, index := range map[string]string{
		"n = 7001":                          "minimum and maximum",
		"level = 'fatal'":                   "dictionary",
		"trace = md5('7001')":               "Bloom filter",
		"attrs ->> 'span' = md5('7001')":    "Bloom filter",
		"message LIKE '%eadlock%'":          "word index",
		"message ILIKE '%NUMBER 7008001,%'": "word index",
		"to_tsvector('simple', message) @@ websearch_to_tsquery('simple', 'request 7008001')": "word index",
		"to_tsvector('english', message) @@ plainto_tsquery('english', 'serving deadlocks')":  "word index",
	} {
		query := "SELECT n FROM logs WHERE " + where
		if got, counts := fmt.Sprint(node.SQL("%s", query)), fileCounts(node, query); got != "[[7001]]" || counts["read"] > 3 || counts["skipped by "+index] < files/2 {
			t.Errorf("%s returns %s, with the files %v; most should be skipped by %s", query, got, counts, index)
		}
	}

	const joined = "SELECT n FROM logs, to_tsquery('english', 'deadlocking') q WHERE to_tsvector('english', message) @@ q"
	if got, counts := fmt.Sprint(node.SQL(joined)), fileCounts(node, joined); got != "[[7001]]" || counts["skipped by word index"] < files/2 {
		t.Errorf("a query in FROM returns %s, with the files %v", got, counts)
	}

	const digest = "SELECT count(*), sum(n), max(trace), max(message), max(attrs::text), max(encode(pad, 'hex')) FROM logs"
	want := fmt.Sprint(node.SQL(digest))
	node.Stop()
	damageBloomFilters(t, node.Dir)
	node.Restart()
	if got := fmt.Sprint(node.SQL("SELECT n FROM logs WHERE trace = md5('7001')")); got != "[[7001]]" {
		t.Errorf("with damaged files, the query returns %s", got)
	}
	awaitFiles(t, node, "logs", files)
	if got := fmt.Sprint(node.SQL(digest)); got != want || !strings.Contains(node.Log(), "a column file is damaged") {
		t.Errorf("with rebuilt files, the query returns %s, want %s; the log is:\n%s", got, want, node.Log())
	}
}

// damageBloomFilters changes that of the column trace in the column files that are stored in value files.
func damageBloomFilters(t *testing.T, dir string) {
	names, _ := filepath.Glob(filepath.Join(dir, "*", "*.values"))
	damaged := 0
	for _, name := range names {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for at := range data {
			var r columnar.Reader
			if !bytes.HasPrefix(data[at:], []byte{1}) || !bytes.HasPrefix(data[min(at+3, len(data)):], []byte{0, 0}) ||
				r.Open(bytes.NewReader(data[at:]), int64(len(data)-at)) != nil || r.Column("trace") == nil {
				continue
			}
			spy := &lastRead{ReaderAt: bytes.NewReader(data[at:])}
			if r.Open(spy, int64(len(data)-at)) == nil {
				_, _ = r.MayContain(r.Column("trace"), nil)
				data[at+int(spy.at)] ^= 1
				damaged++
			}
		}
		if err := os.WriteFile(name, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if damaged == 0 {
		t.Fatalf("found no column file in %v", names)
	}
}

type lastRead struct {
	io.ReaderAt
	at int64
}

func (r *lastRead) ReadAt(dst []byte, at int64) (int, error) {
	r.at = at
	return r.ReaderAt.ReadAt(dst, at)
}

// sameWhenFollowed checks that a subscription, which reads the log as a sink does, returns the unsealed rows after a tick.
func sameWhenFollowed(t *testing.T, node *process.Node, after string) {
	t.Helper()
	const columns = "n, k, at, status, x, price, ok, id, ip, message, attrs, tags"
	want, rows := map[string]int{}, node.SQL("SELECT tick, 1, (%s)::text FROM unsealed", columns)
	for _, row := range rows {
		want[strings.Join(row, "|")]++
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	conn, err := pgconn.Connect(ctx, node.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Conn().Close()
	result := conn.ExecParams(ctx, fmt.Sprintf("SUBSCRIBE TO (SELECT (%s)::text FROM events) AFTER TICK %s", columns, after), nil, nil, nil, nil)
	for i := range rows {
		if !result.NextRow() {
			_, err := result.Close()
			t.Fatalf("the subscription has ended after %d of %d rows: %v", i, len(rows), err)
		}
		row := string(bytes.Join(result.Values(), []byte("|")))
		if want[row]--; want[row] < 0 {
			t.Fatalf("the subscription has the unexpected row %s", row)
		}
	}
}

func TestSealAfter(t *testing.T) {
	t.Parallel()
	node := process.StartWithShortIntervals(t, "--partitions", "1")
	for i, age := range []string{"never", "1 hour", "2 seconds"} {
		node.SQL("CREATE STREAM s%d (n BIGINT) WITH (seal_after = '%s'); INSERT INTO s%[1]d SELECT generate_series(1, 2000)", i, age)
	}
	awaitFiles(t, node, "s2", 1)
	for _, stream := range []string{"s0", "s1"} {
		if counts := fileCounts(node, "SELECT sum(n) FROM "+stream); counts["read"] > 0 {
			t.Errorf("%s has the column files %v", stream, counts)
		}
		sameRows(t, node, "SELECT sum(n) FROM "+stream+" WHERE n > 1998", "SELECT 3999")
		node.SQL("ALTER STREAM %s SET (seal_after = 0)", stream)
		awaitFiles(t, node, stream, 1)
	}
}
