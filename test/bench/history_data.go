package main

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

// historyStart is the time of the first generated record.
var historyStart = time.Date(2025, 3, 1, 0, 0, 0, 0, time.UTC)

// dataset is a stream of generated records, with its queries.
type dataset struct {
	Name    string
	Columns [][2]string // name and PostgreSQL type
	Order   string      // the sorting key of ClickHouse's table
	Queries []historyQuery

	generator func(n int) func(dst []byte, i int) []byte // returns a function that appends the i-th of n records
}

// historyQuery has a result of integers and texts, in a defined order.
type historyQuery struct {
	Name, Text string
	group      string // the row of the summary that it counts for
}

const (
	everyday = "everyday queries"
	needles  = "searches"
	sensors  = "queries of samples"

	// rareWord occurs in one of rareEvery messages. Each user has recordsPerUser records on average, of the first two million.
	rareWord       = "deadlocked"
	rareEvery      = 200_000
	recordsPerUser = 20
)

var datasets = []dataset{
	{
		Name: "logs", Order: "ts", generator: webLogs,
		Columns: [][2]string{
			{"ts", "TIMESTAMP"}, {"host", "TEXT"}, {"method", "TEXT"}, {"path", "TEXT"}, {"status", "BIGINT"},
			{"bytes", "BIGINT"}, {"ms", "BIGINT"}, {"user_id", "BIGINT"}, {"agent", "TEXT"}, {"message", "TEXT"},
		},
		Queries: []historyQuery{
			{"count with a filter", "SELECT count(*) FROM logs WHERE status >= 500", everyday},
			{"group by status", "SELECT status, count(*) FROM logs GROUP BY status ORDER BY status", everyday},
			{"sums by host", "SELECT host, sum(bytes), max(ms) FROM logs GROUP BY host ORDER BY host", everyday},
			{"top paths", "SELECT path, count(*) AS n FROM logs GROUP BY path ORDER BY n DESC, path LIMIT 10", everyday},
			{"errors by hour", "SELECT count(*), min(n), max(n) FROM (SELECT date_trunc('hour', ts) AS h, count(*) AS n FROM logs WHERE status >= 400 GROUP BY h) AS hours", everyday},
			{"distinct users", "SELECT count(DISTINCT user_id) FROM logs", everyday},
			{"slowest requests", "SELECT ms, user_id, path FROM logs WHERE method = 'POST' ORDER BY ms DESC, user_id, path LIMIT 10", everyday},
			{"a common word", "SELECT count(*) FROM logs WHERE message LIKE '%timeout%'", everyday},
			{"a rare word", "SELECT user_id, message FROM logs WHERE message LIKE '%" + rareWord + "%' ORDER BY user_id, message", needles},
			{"one user's records", "SELECT host, method, path, status, bytes, ms, agent, message FROM logs WHERE user_id = 4242 ORDER BY ts, bytes", needles},
		},
	},
	{
		Name: "samples", Order: "(sensor, metric, ts)", generator: sensorSamples,
		Columns: [][2]string{{"ts", "TIMESTAMP"}, {"sensor", "TEXT"}, {"metric", "TEXT"}, {"value", "DOUBLE PRECISION"}},
		Queries: []historyQuery{
			{"peak by sensor", "SELECT sensor, CAST(round(max(value) * 100) AS BIGINT) FROM samples WHERE metric = 'temperature' GROUP BY sensor ORDER BY sensor", sensors},
			{"mean by hour", "SELECT CAST(round(avg(value)) AS BIGINT) FROM samples GROUP BY date_trunc('hour', ts), metric ORDER BY date_trunc('hour', ts), metric", sensors},
		},
	},
}

const historyTimeLayout = "2006-01-02T15:04:05.000"

// webLogs generates a day of requests. Paths are skewed, users are uniform, and messages come from templates with numbers.
func webLogs(n int) func([]byte, int) []byte {
	rng := rand.New(rand.NewPCG(1, 2))
	paths := rand.NewZipf(rng, 1.2, 2, 4999)
	resources := strings.Fields("orders users items carts search reviews invoices images")
	methods := strings.Fields("GET GET GET GET GET GET POST POST PUT DELETE")
	statuses := []int{200, 200, 200, 200, 200, 200, 200, 200, 200, 200, 200, 200, 200, 200, 201, 204, 301, 304, 404, 500}
	messages := []string{
		"request served from cache shard %d", "request completed after %d queries", "rendered template with %d blocks", "session refreshed, expires in %d minutes",
		"upstream timeout, attempt %d will follow", "payment authorized by gateway %d", "rate limit has %d requests left", "validation rejected %d fields",
	}
	return func(dst []byte, i int) []byte {
		at := historyStart.Add(time.Duration(float64(i) / float64(n) * float64(24*time.Hour)))
		path, message := paths.Uint64(), fmt.Sprintf(messages[rng.IntN(len(messages))], rng.IntN(100))
		if i%rareEvery == rareEvery/2 {
			message = fmt.Sprintf("transaction %d %s and was rolled back", i, rareWord)
		}
		return fmt.Appendf(dst, `{"ts":%q,"host":"web-%02d.example.com","method":%q,"path":"/api/v1/%s/%d","status":%d,"bytes":%d,"ms":%d,"user_id":%d,`+
			`"agent":"Mozilla/5.0 Firefox/%d.0","message":%q}`,
			at.Format(historyTimeLayout), rng.IntN(40), methods[rng.IntN(len(methods))], resources[path%8], path/8, statuses[rng.IntN(len(statuses))],
			int(math.Exp(8+rng.NormFloat64())), int(math.Exp(3+rng.NormFloat64())), rng.IntN(2_000_000/recordsPerUser), 110+rng.IntN(20), message)
	}
}

// sensorSamples generates 250 sensors with four metrics each, which report every ten seconds. Each value is a random walk with two decimals.
func sensorSamples(int) func([]byte, int) []byte {
	rng := rand.New(rand.NewPCG(3, 4))
	metrics := strings.Fields("temperature humidity pressure voltage")
	hundredths := make([]int, 250*len(metrics))
	for i := range hundredths {
		hundredths[i] = 2000 + rng.IntN(6000)
	}
	return func(dst []byte, i int) []byte {
		series, at := i%len(hundredths), historyStart.Add(time.Duration(i/len(hundredths))*10*time.Second)
		hundredths[series] += int(10 * rng.NormFloat64())
		return fmt.Appendf(dst, `{"ts":%q,"sensor":"s-%03d","metric":%q,"value":%g}`,
			at.Format(historyTimeLayout), series/len(metrics), metrics[series%len(metrics)], float64(hundredths[series])/100)
	}
}

// write stores n records as JSON lines, and returns their size in bytes.
func (d *dataset) write(file string, n int) (size int, err error) {
	f, err := os.Create(file)
	if err != nil {
		return 0, err
	}
	out, next := bufio.NewWriterSize(f, 1<<20), d.generator(n)
	var line []byte
	for i := range n {
		line = append(next(line[:0], i), '\n')
		size += len(line)
		out.Write(line) // Flush returns the error
	}
	return size, errors.Join(out.Flush(), f.Close())
}
