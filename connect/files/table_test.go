package files

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/systems"
)

// edit commits a change of the metadata as another program would.
func (d *driver) edit(change func(document)) {
	d.t.Helper()
	c := &directoryCatalog{store: d.m, folder: "out"}
	_, err := c.load(d.t.Context())
	var doc document
	decoder := json.NewDecoder(bytes.NewReader(c.text))
	decoder.UseNumber()
	d.must(err, decoder.Decode(&doc))
	change(doc)
	d.must(c.save(d.t.Context(), doc))
}

// TestIcebergExpiry checks that every remaining snapshot is readable, and that no file is left which none of them needs.
func TestIcebergExpiry(t *testing.T) {
	const keep = 5
	random := rand.New(rand.NewPCG(systems.Seed(t), 1))
	d := newDriver(t, newMemory(), byID, map[string]string{"format": "iceberg", "keep_snapshots": "5"})
	d.m.files["out/data/foreign.parquet"] = []byte("x")
	d.must(d.start(), d.write(1, true, 100))
	d.m.files["out/metadata/v1.metadata.json"] = []byte(`{"format-version":2}`) // as if another program had created the table
	tagged := d.metadata().CurrentSnapshot
	d.edit(func(doc document) { doc.object("refs")["audit"] = map[string]any{"snapshot-id": tagged, "type": "tag"} })
	want := map[int64]bool{100: true}
	for tick := uint64(2); tick < uint64(systems.Steps(t, 140)); tick++ {
		id, deleted := random.Int64N(20), random.IntN(3) == 0
		if tick%120 == 0 {
			want = map[int64]bool{id: true}
			d.must(d.write(tick, true, id))
		} else {
			if want[id] = true; deleted {
				delete(want, id)
			}
			d.must(d.commit(tick, false, []connect.Change{change(tick, id, "v", deleted)}))
		}
		if tick%20 != 19 {
			continue
		}
		d.expect(slices.Sorted(maps.Keys(want))...)
		meta, used := d.metadata(), map[string]bool{d.m.URL("out/data/foreign.parquet"): true}
		for _, s := range meta.Snapshots {
			_, err := scan(t.Context(), d.m, s, used)
			d.must(err)
		}
		manifests, err := (&tableFiles{store: d.m}).manifests(t.Context(), meta.current())
		if len(meta.Snapshots) != keep+1 || meta.snapshot(tagged) == nil || len(manifests) > 2*mergeFrom || err != nil {
			t.Fatalf("tick %d: %d snapshots and %d manifests: %v", tick, len(meta.Snapshots), len(manifests), err)
		}
		for _, name := range d.m.names() {
			if (strings.HasSuffix(name, ".avro") || strings.HasSuffix(name, ".parquet")) && !used[d.m.URL(name)] {
				t.Fatalf("tick %d: no snapshot needs %s", tick, name)
			}
		}
	}
	if d.m.files["out/data/foreign.parquet"] == nil || d.m.files["out/metadata/v1.metadata.json"] == nil {
		t.Error("a file of another writer was deleted")
	}
	if d.m.files["out/metadata/v2.metadata.json"] != nil {
		t.Error("the sink's old metadata remains")
	}
}

func TestIcebergLargeMetadata(t *testing.T) {
	d := newDriver(t, newMemory(), nil, asIceberg)
	d.must(d.start(), d.write(1, false, 1))
	c := &directoryCatalog{store: d.m, folder: "out"}
	version, err := c.newestListed(t.Context())
	d.m.files[c.file(version)] = append(bytes.Repeat([]byte{' '}, 65<<20), d.m.files[c.file(version)]...)
	d.must(err, d.write(2, false, 2))
	d.expect(1, 2)
}

func TestIcebergWriters(t *testing.T) {
	m := newMemory()
	first := newDriver(t, m, byID, asIceberg)
	first.must(first.start(), first.write(1, true, 1))
	for _, key := range [][]int{byID, nil} {
		second := newDriver(t, m, key, asIceberg).named("c/2", "second")
		second.fails(second.start(), `sink "s" already writes`)
	}
	staging := newDriver(t, m, byID, asIceberg).named("staging/1", "s")
	staging.fails(staging.start(), `sink "s" already writes`)

	first.must(first.sink.(connect.Dropper).Drop(t.Context()))
	other := newDriver(t, m, byID, asIceberg).named("c/3", "other")
	other.fails(other.start(), "rows of another writer")
	successor := newDriver(t, m, byID, asIceberg).named("c/4", "s")
	successor.must(successor.start(), successor.write(2, true, 2), successor.write(3, true, 3))
	successor.expect(3)
}

func TestIcebergSharedByAppenders(t *testing.T) {
	m := newMemory()
	a, b := newDriver(t, m, nil, asIceberg), newDriver(t, m, nil, asIceberg).named("c/2", "b")
	a.must(a.start(), a.write(1, true, 1), b.start(), b.write(2, true, 2), a.write(3, false, 3))
	a.expect(1, 2, 3)
	if err := a.write(4, true, 1, 3); !errors.Is(err, connect.ErrCantReplace) {
		t.Errorf("got %v", err)
	}
}

func TestIcebergRollback(t *testing.T) {
	d := newDriver(t, newMemory(), nil, asIceberg)
	d.must(d.start(), d.write(1, false, 1))
	old := d.metadata().CurrentSnapshot
	d.must(d.write(2, false, 2))
	d.edit(func(doc document) { doc["current-snapshot-id"] = old })
	d.fails(d.write(3, false, 3), "the sink restarts")
	if d.must(d.start()); d.at != 1 {
		t.Fatalf("the position is %d", d.at)
	}
	d.must(d.write(3, false, 2, 3))
	d.expect(1, 2, 3)
}

func TestIcebergStaleWriter(t *testing.T) {
	old := newDriver(t, newMemory(), nil, asIceberg)
	old.must(old.start())
	young := *old
	young.must(young.start(), young.write(1, false, 1))
	if err := old.write(1, false, 1); !errors.Is(err, errFenced) {
		t.Errorf("got %v", err)
	}
	young.expect(1)
}

func TestIcebergWithoutHint(t *testing.T) {
	d := newDriver(t, newMemory(), nil, asIceberg)
	d.must(d.start(), d.write(1, false, 1))
	d.m.remove("out/metadata/version-hint.text")
	d.m.remove("out/metadata/v1.")
	d.must(d.start(), d.write(2, false, 2))
	d.expect(1, 2)
}

func TestAdoptIDs(t *testing.T) {
	columns := record.Schema{{Name: "id", Type: record.BigInt}, {Name: "tags", Type: record.ArrayOf(record.Text)}}
	const tags = `{"id":7,"name":"tags","type":{"type":"list","element-id":9,"element":"string"}}`
	for fields, problem := range map[string]string{
		tags + `,{"id":3,"name":"id","type":"long"},{"id":4,"name":"extra","type":"int"}`: "",
		tags: `"id" of type "long" is missing`,
		tags + `,{"id":3,"name":"id","type":"int"}`:                  "has type int, not long",
		tags + `,{"id":3,"name":"id","type":"long","required":true}`: "is required",
	} {
		shapes := newShapes(columns)
		err := adoptIDs(shapes, []byte(`{"fields":[`+fields+`]}`), "")
		ids := []int{shapes[0].id, shapes[1].id, shapes[1].below[0].id}
		if problem == "" && (err != nil || !slices.Equal(ids, []int{3, 7, 9})) || problem != "" && (err == nil || !strings.Contains(err.Error(), problem)) {
			t.Errorf("%s: %v, %v", fields, ids, err)
		}
	}
}

// FuzzTableMetadata checks that no metadata crashes or hangs a sink, and that a sink which starts has a schema.
func FuzzTableMetadata(f *testing.F) {
	f.Add([]byte(`{"format-version":2,"current-snapshot-id":1,"snapshots":[null,{"snapshot-id":1,"parent-snapshot-id":1,"sequence-number":5},{"snapshot-id":2}],` +
		`"properties":{"millrace.c/1.epoch":"1","millrace.c/1.snapshot":"2"},"schemas":[{"fields":[{"id":1,"name":"id","type":"long"},{"id":2,"name":"v","type":"string"}]}]}`))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, text []byte) {
		d := newDriver(t, newMemory(), nil, asIceberg)
		d.m.files["out/metadata/v1.metadata.json"] = text
		if d.start() == nil && d.metadata().schema() == nil {
			t.Error("the sink started without a schema")
		}
	})
}
