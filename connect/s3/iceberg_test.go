package s3_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/systems"
)

// engines compares Iceberg tables, as other programs read them, with a node's relations.
type engines struct {
	*testing.T
	bucket       *s3test.Bucket
	node         *process.Node
	python, java *s3test.Reader
}

func TestSystemIcebergReaders(t *testing.T) { checkEngines(t, 30, false) }

func TestSystemIcebergReadersLong(t *testing.T) {
	systems.RequireAll(t)
	checkEngines(t, 1000, true)
}

func checkEngines(t *testing.T, commits int, withJava bool) {
	b := s3test.NewBucket(t, systems.Shared(t, "s3"))
	e := &engines{T: t, bucket: b, python: b.NewReader(), node: startNode(t, b, b.Addr)}
	if withJava {
		e.java = b.NewJavaReader()
	}
	e.checkTransforms()
	e.checkNullKeys(commits)
}

func (e *engines) createSink(name, from, partitionBy string) {
	e.node.SQL("CREATE SINK %s FROM %s WITH (connection = lake, path = '%[1]s', format = 'iceberg', commit = '20ms', size = '1B', keep_snapshots = 10, partition_by = '%[3]s')",
		name, from, partitionBy)
}

func sortedRows(rows [][]string) string {
	var lines []string
	for _, r := range rows {
		lines = append(lines, strings.ReplaceAll(strings.Join(r, "|"), process.Null, ""))
	}
	slices.Sort(lines)
	return strings.Join(lines, " ")
}

// expect waits until each engine returns the relation's rows. A filter lets the engines skip files by their partitions and bounds.
func (e *engines) expect(sink, relation, columns, filter string) {
	e.Helper()
	table, where := "s3://"+e.bucket.Name+"/"+sink, cmp.Or(filter, "true")
	want := sortedRows(e.node.SQL("SELECT %s FROM %s WHERE %s", columns, relation, where))
	texts := "SELECT " + strings.ReplaceAll(columns, ",", "::VARCHAR,") + "::VARCHAR FROM "
	read := func(engine string, r *s3test.Reader, request s3test.Request) {
		process.Eventually(e.T, func() error {
			if rows, err := r.Read(request); err != nil || sortedRows(rows) != want {
				return fmt.Errorf("%s reads %s where %s as %.1000s (%v), want %.1000s\n%v", engine, sink, where, sortedRows(rows), err, want, e.node.Show("SHOW SINKS"))
			}
			return nil
		})
	}
	read("DuckDB", e.python, s3test.Request{Query: texts + "iceberg_scan('" + table + "') WHERE " + where})
	read("PyIceberg", e.python, s3test.Request{Query: texts + "scanned", Table: table, Filter: filter})
	if e.java != nil && filter == "" {
		read("Java", e.java, s3test.Request{Query: columns, Table: table})
	}
}

func (e *engines) checkTransforms() {
	e.node.SQL(`CREATE TABLE typed (id INT PRIMARY KEY, big BIGINT, "the name" TEXT, price NUMERIC(9, 2), wide NUMERIC(30, 2), born DATE, seen TIMESTAMPTZ, flag BOOLEAN, tip NUMERIC(9, 2))`)
	e.node.SQL(`INSERT INTO typed VALUES (-1, -11, 'äöü/x', -1.29, -1.28, '1969-12-31', '1969-12-31 23:59:59.999999Z', true, -1.29),
		(2, 5000000000, '', 1.28, 99999999999999999999.99, '2026-03-01', '2026-03-01 00:00Z', false, 1.29), (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)`)
	e.node.SQL(`INSERT INTO typed SELECT id + 10, big, "the name", price, wide, born, seen, flag, tip FROM typed`)
	specs := map[string]string{
		"identities": "big, the name, price, wide, born, seen, flag", "days": "day(seen), month(born)", "hours": "hour(seen), year(born)",
		"buckets":  "bucket(7, id), bucket(7, big), bucket(7, the name), bucket(7, price), bucket(7, wide), bucket(7, born), bucket(7, seen)",
		"prefixes": "truncate(100, id), truncate(10, big), truncate(2, the name), truncate(50, tip)", "whole": "",
	}
	for name, spec := range specs {
		e.createSink(name, "typed", spec)
		e.expect(name, "typed", "id", "")
	}
	e.node.SQL("DELETE FROM typed WHERE id IN (9, 13); UPDATE typed SET big = 7, born = '2000-01-01' WHERE id = 12")
	for name := range specs {
		// The filters avoid the two faults of DuckDB that the manual describes.
		for _, filter := range []string{
			"", "big IS NULL", `"the name" = '' AND price > 0.00 AND wide > 0.00 AND born >= '2026-03-01' AND seen = '2026-03-01T00:00:00+00:00'`,
			`id = -1 AND big = -11 AND "the name" = 'äöü/x' AND price = -1.29 AND wide = -1.28 AND born = '1969-12-31'`,
		} {
			e.expect(name, "typed", "id, big, price, wide, born", filter)
		}
		e.node.SQL("DROP SINK %s", name)
	}
}

// checkNullKeys changes a view with NULL in both columns of its key, and kills the node while its sinks commit and compact.
func (e *engines) checkNullKeys(commits int) {
	random := rand.New(rand.NewPCG(systems.Seed(e.T), 1))
	e.node.SQL("CREATE TABLE sales (id INT PRIMARY KEY, region TEXT, shop INT, amount INT)")
	e.node.SQL("INSERT INTO sales SELECT x, nullif('r' || mod(x, 3), 'r0'), nullif(mod(x, 200), 0), x FROM generate_series(1, 900) x")
	e.node.SQL("CREATE MATERIALIZED VIEW totals AS SELECT region, shop, count(*) AS n, max(amount) AS most FROM sales GROUP BY region, shop")
	sinks := map[string]string{"flat": "", "parted": "region, bucket(2, most)"} // updates move rows between these buckets
	for name, spec := range sinks {
		e.createSink(name, "totals", spec)
		e.expect(name, "totals", "region, shop, n, most", "")
	}
	for step := 1; step <= commits; step++ {
		before := map[string]string{}
		for name := range sinks {
			before[name] = e.lastChange(name)
		}
		e.node.SQL("BEGIN; DELETE FROM sales WHERE id = %d; INSERT INTO sales VALUES (%d, nullif('r%d', 'r0'), nullif(%d, 0), %[2]d); COMMIT",
			random.IntN(900+step), 900+step, random.IntN(3), random.IntN(2)*random.IntN(300))
		if step%min(commits/2, 40) == 0 {
			time.Sleep(time.Duration(random.IntN(150)) * time.Millisecond) // varies the point at which the kill strikes
			e.node.Restart()
		}
		for name := range sinks {
			process.Eventually(e.T, func() error {
				if e.lastChange(name) == before[name] {
					return fmt.Errorf("%s has not committed step %d: %v", name, step, e.node.Show("SHOW SINKS"))
				}
				return nil
			})
			if step%250 == 0 || step == commits {
				e.expect(name, "totals", "region, shop, n, most", "")
				e.expect(name, "totals", "region, shop, n, most", "region IS NULL")
			}
		}
	}
	process.Eventually(e.T, func() error {
		rows, err := e.python.Read(s3test.Request{Query: "SELECT file_path FROM iceberg_metadata('s3://" + e.bucket.Name + "/flat') WHERE status <> 'DELETED'"})
		if err != nil || len(rows) > 30 {
			return fmt.Errorf("the table is not compacted, and has %d files: %v", len(rows), err)
		}
		return nil
	})
	e.Logf("after %d commits, the directories have %d and %d files", commits, len(e.bucket.List("flat/")), len(e.bucket.List("parted/")))
}

// lastChange returns the tick of a table's newest snapshot that has changed rows.
func (e *engines) lastChange(sink string) (tick string) {
	var text []byte
	var metadata struct {
		Snapshots []struct{ Summary map[string]string }
	}
	hint, err := e.bucket.Get(sink + "/metadata/version-hint.text")
	if err == nil {
		text, err = e.bucket.Get(fmt.Sprintf("%s/metadata/v%s.metadata.json", sink, hint))
	}
	if err = cmp.Or(err, json.Unmarshal(text, &metadata)); err != nil {
		e.Fatal(err)
	}
	for _, s := range metadata.Snapshots {
		if s.Summary["operation"] != "replace" {
			tick = s.Summary["millrace.tick"]
		}
	}
	return tick
}
