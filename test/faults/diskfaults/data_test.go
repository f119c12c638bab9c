package diskfaults

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/test/kit/process"
)

// The view "kept" outlives its input, so it cannot be recomputed.
const schema = `
	CREATE STREAM raw (id BIGINT, body TEXT) WITH (key = 'id', seal_after = 'never');
	CREATE STREAM sealed (id BIGINT, body TEXT) WITH (partitions = 1);
	CREATE STREAM expired (id BIGINT, body TEXT);
	CREATE TABLE keyed (id BIGINT PRIMARY KEY, body TEXT);
	CREATE MATERIALIZED VIEW grouped AS SELECT id, max(body) AS body FROM raw GROUP BY id;
	CREATE MATERIALIZED VIEW appended AS SELECT id, body FROM raw;
	CREATE MATERIALIZED VIEW kept AS SELECT id, max(body) AS body FROM expired GROUP BY id`

// logOf maps each relation that is checked to the log of its rows.
var logOf = map[string]string{"raw": "raw", "sealed": "sealed", "keyed": "keyed", "metrics": "metrics", "grouped": "raw", "appended": "raw", "kept": "expired"}

func relations() []string { return slices.Sorted(maps.Keys(logOf)) }

type position struct{ partition, offset int }

// data is what was written. A log has the IDs from 1 to its count, and a row's body is a function of its ID.
type data struct {
	count     map[string]int
	positions map[string]map[int]position // by log and ID
}

func (d *data) insert(n *process.Node, log string, sizes ...int) {
	for _, rows := range sizes {
		n.SQL("INSERT INTO %s SELECT i, repeat(md5(i::text), CASE WHEN i %% 50 = 0 THEN 12 ELSE 1 END) FROM generate_series(%d, %d) i", log, d.count[log]+1, d.count[log]+rows)
		d.count[log] += rows
	}
}

func body(log string, id int) string {
	if log == "metrics" {
		return strconv.Itoa(id % 20)
	}
	sum := md5.Sum([]byte(strconv.Itoa(id)))
	text := hex.EncodeToString(sum[:])
	if id%50 == 0 {
		return strings.Repeat(text, 12)
	}
	return text
}

// load creates all relations, with a column file, a series file, and batches of each size that the log store treats differently.
func load(t *testing.T, n *process.Node) *data {
	d := &data{count: map[string]int{}}
	n.SQL(schema)
	d.insert(n, "expired", 500)
	n.SQL("SELECT count(*) FROM kept; TRUNCATE expired")
	d.insert(n, "sealed", 6000, 6000, 6000)
	d.writeSamples(t, n, 17000)
	for _, query := range []string{"sum(id) FROM sealed", "sum(value) FROM metrics"} {
		process.Eventually(t, func() error {
			if plan := fmt.Sprint(n.SQL("EXPLAIN ANALYZE SELECT %s", query)); !regexp.MustCompile(`files: [1-9] read`).MatchString(plan) {
				return fmt.Errorf("the stream is not sealed: %s", plan)
			}
			return nil
		})
	}
	d.insert(n, "raw", 4000)
	d.insert(n, "keyed", 4000)
	d.extend(n)
	return d
}

func (d *data) extend(n *process.Node) {
	for _, log := range []string{"raw", "keyed"} {
		d.insert(n, log, 1, 200, 5, 1, 300, 1, 1)
	}
}

func (d *data) writeSamples(t *testing.T, n *process.Node, count int) {
	var req prompb.WriteRequest
	for id := 1; id <= count; id++ {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: "m"}, {Name: "instance", Value: body("metrics", id)}},
			Samples: []prompb.Sample{{Timestamp: 1e12 + int64(id), Value: float64(id)}},
		})
	}
	encoded, err := req.Marshal()
	must(t, err)
	post, err := http.NewRequest(http.MethodPost, "http://"+n.HTTP+"/api/v1/write", bytes.NewReader(snappy.Encode(nil, encoded)))
	must(t, err)
	post.Header = http.Header{"Content-Type": {"application/x-protobuf"}, "Content-Encoding": {"snappy"}}
	resp, err := http.DefaultClient.Do(post)
	must(t, err)
	must(t, resp.Body.Close())
	d.count["metrics"] = count
}

// locate records where each row is stored.
func (d *data) locate(t *testing.T, n *process.Node) {
	d.positions = map[string]map[int]position{}
	for _, log := range []string{"raw", "sealed", "keyed", "metrics"} {
		d.positions[log] = map[int]position{}
		out, _ := n.MustCommand("read", log, "--json")
		for line := range strings.Lines(out) {
			var r struct {
				Partition, Offset int
				Value             struct{ ID, Value float64 }
			}
			must(t, json.Unmarshal([]byte(line), &r))
			d.positions[log][int(r.Value.ID+r.Value.Value)] = position{r.Partition, r.Offset}
		}
		if len(d.positions[log]) != d.count[log] {
			t.Fatalf("%s has %d of %d records", log, len(d.positions[log]), d.count[log])
		}
	}
}

// missing reads a relation, and returns the IDs that it lacks. Any other difference fails the test.
func (d *data) missing(t *testing.T, n *process.Node, relation string) (ids []int, err error) {
	t.Helper()
	log, columns := logOf[relation], "id, body"
	if log == "metrics" {
		columns = "value, labels ->> 'instance'"
	}
	rows, err := n.Try("SELECT " + columns + " FROM " + relation)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", relation, err)
	}
	seen := make([]bool, d.count[log]+1)
	for _, row := range rows {
		id, _ := strconv.Atoi(row[0])
		if id < 1 || id >= len(seen) || seen[id] || row[1] != body(log, id) {
			t.Fatalf("%s has the wrong or repeated row %q", relation, row)
		}
		seen[id] = true
	}
	for id := 1; id < len(seen); id++ {
		if !seen[id] {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// complete returns the error of reading a relation. A result that lacks rows fails the test.
func (d *data) complete(t *testing.T, n *process.Node, relation string) error {
	t.Helper()
	ids, err := d.missing(t, n, relation)
	if len(ids) > 0 {
		t.Fatalf("%s silently lacks %d rows, from ID %d on", relation, len(ids), ids[0])
	}
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
