package files

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/systems"
)

func (d *driver) table() *icebergTable { return d.sink.(*tableSink).table }

// maintained finishes the table's maintenance and returns its files.
func (d *driver) maintained() *contents {
	d.t.Helper()
	for d.must(d.idle()); !d.table().maintained; {
		d.must(d.idle())
	}
	c, err := d.table().contents(d.t.Context(), d.metadata())
	d.must(err)
	return c
}

// expectValues compares the column v of all rows.
func (d *driver) expectValues(want map[int64]string) {
	d.t.Helper()
	rows, err := scan(d.t.Context(), d.m, d.metadata().current(), map[string]bool{})
	got := map[int64]string{}
	for _, row := range rows {
		got[int64(row["id"].(float64))] = fmt.Sprint(row["v"])
	}
	if err != nil || len(rows) != len(want) || !maps.Equal(got, want) {
		d.t.Fatalf("the table has the %d rows %.300s, want %.300s: %v", len(rows), fmt.Sprint(got), fmt.Sprint(want), err)
	}
}

// TestIcebergCrashes fails the store at random calls, while rows move between partitions and the sink compacts.
func TestIcebergCrashes(t *testing.T) {
	random := rand.New(rand.NewPCG(systems.Seed(t), 1))
	d := newDriver(t, newMemory(), byID, map[string]string{"format": "iceberg", "partition_by": "truncate(1, v)", "keep_snapshots": "2"})
	d.must(d.start())
	want := map[int64]string{}
	for tick := uint64(1); tick <= uint64(systems.Steps(t, 60)); tick++ {
		var changes []connect.Change
		for range 8 { // a key may repeat, as in a snapshot that gathers several commits
			id, v, deleted := random.Int64N(60), fmt.Sprint(random.IntN(2), "-", tick), random.IntN(4) == 0
			if changes, want[id] = append(changes, change(tick, id, v, deleted)), v; deleted {
				delete(want, id)
			}
		}
		for d.at < tick {
			d.m.left = random.IntN(200)
			err := d.commit(tick, false, changes)
			if d.m.left = -1; connect.IsOutage(err) {
				err = d.start()
			}
			d.must(err)
		}
		d.expectValues(want)
	}
	if c := d.maintained(); len(c.data) >= 2*compactFrom || len(c.positions) > len(c.data) || len(c.equalities) > 0 {
		t.Errorf("%d data files, %d position delete files and %d equality delete files", len(c.data), len(c.positions), len(c.equalities))
	}
}

// TestIcebergLargeCommits exceeds the spool's buffer, and then deletes enough rows to have the files rewritten.
func TestIcebergLargeCommits(t *testing.T) {
	d := newDriver(t, newMemory(), byID, map[string]string{"format": "iceberg", "partition_by": "bucket(2, id)"})
	var inserts, deletes []connect.Change
	want := map[int64]string{}
	for id := range int64(10_000) {
		v := fmt.Sprintf("%01000d", id)
		if inserts = append(inserts, change(1, id, v, false)); id%2 == 0 {
			deletes = append(deletes, change(2, id, "", true))
		} else {
			want[id] = v
		}
	}
	d.must(d.start(), d.commit(1, true, inserts), d.start(), d.commit(2, false, deletes))
	if c := d.maintained(); len(c.data) != 2 || len(c.positions) > 0 {
		t.Errorf("%d data files and %d delete files", len(c.data), len(c.positions))
	}
	d.expectValues(want)
}

// TestIcebergOfEarlierRelease continues a table with equality deletes. Release 20086f11 wrote rows 1 to 5, and then updated 2, deleted 3 and 4,
// inserted 4 again, and inserted and updated 6 within one snapshot.
func TestIcebergOfEarlierRelease(t *testing.T) {
	for _, idle := range []bool{true, false} {
		d := newDriver(t, newMemory(), byID, map[string]string{"format": "iceberg", "compact": "false"})
		archive, err := zip.OpenReader("testdata/iceberg-20086f11.zip")
		d.must(err)
		for _, f := range archive.File {
			d.m.files[f.Name], err = fs.ReadFile(archive, f.Name)
			d.must(err)
		}
		want := map[int64]string{1: "v1", 2: "new", 4: "again", 5: "v5", 6: "second"}
		if d.must(archive.Close(), d.start()); !idle {
			want[3], want[6] = "v3", "v6"
			d.must(d.write(9, false, 3, 6))
		}
		if c := d.maintained(); len(c.equalities) > 0 {
			t.Errorf("%d equality delete files remain", len(c.equalities))
		}
		d.expectValues(want)
	}
}

// TestCompactionKeepsColumns compacts files from before the input lost a column, and files from before it gained one.
func TestCompactionKeepsColumns(t *testing.T) {
	d := newDriver(t, newMemory(), nil, asIceberg)
	want := map[int64]string{}
	write := func(columns record.Schema, count int) *contents {
		d.spec.Columns = columns
		d.must(d.start())
		for range count {
			id := int64(d.at + 1)
			if want[id] = "<nil>"; len(columns) == 2 {
				want[id] = fmt.Sprint("v", id)
			}
			d.must(d.write(d.at+1, false, id))
		}
		defer d.expectValues(want)
		return d.maintained()
	}
	write(sinkColumns, 2)
	if c := write(sinkColumns[:1], compactFrom-2); len(c.data) != 3 {
		t.Errorf("%d files without the column", len(c.data))
	}
	if c := write(sinkColumns, compactFrom-3); len(c.data) != 1 {
		t.Errorf("%d files with the column", len(c.data))
	}
}

// TestCompactionConflict deletes a row between the planning of a compaction and its commit.
func TestCompactionConflict(t *testing.T) {
	d := newDriver(t, newMemory(), byID, asIceberg)
	d.must(d.start(), d.write(1, true, 1, 2), d.write(2, false, 3))
	base := d.maintained()
	d.must(d.commit(3, false, []connect.Change{change(3, 1, "", true)}), d.table().compact(t.Context(), base, [][]*liveFile{base.data}))
	d.expect(2, 3)
}

func TestIcebergPartitionEvolution(t *testing.T) {
	d := newDriver(t, newMemory(), byID, asIceberg)
	d.must(d.start(), d.write(1, true, 1, 2))
	d.edit(func(doc document) {
		doc["default-spec-id"] = 1
		doc["partition-specs"] = append(doc.list("partition-specs"), partitionSpec{1, []partitionField{{2, firstPartitionID, "v", "identity"}}})
	})
	d.fails(d.write(2, false, 2), "the sink restarts")
	d.must(d.start(), d.write(2, false, 2))
	d.expect(1, 2)
	if c := d.maintained(); c.positions[0].tuple.typ.spec != 0 || !slices.Equal(c.data[1].tuple.values, []any{"v2"}) {
		t.Errorf("the deletes are in %+v, and the new row is in %+v", c.positions[0].tuple, c.data[1].tuple)
	}
	for option, problem := range map[string]string{
		"id": "partitioned differently", "day(v)": "does not support", "bucket(id)": "requires a number", "bucket(0, id)": "requires a number",
		"week(id)": "not a partition transform", "x": "does not exist", "v, v": "redundant",
	} {
		other := newDriver(t, d.m, byID, map[string]string{"format": "iceberg", "partition_by": option})
		if err := other.start(); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("%s: %v", option, err)
		}
	}
}
