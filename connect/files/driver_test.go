package files

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
)

// driver calls a sink as a node does. Each commit is written at once.
type driver struct {
	t    *testing.T
	m    *memory
	spec connect.SinkSpec
	sink connect.Gatherer
	at   uint64
}

func newDriver(t *testing.T, m *memory, key []int, options map[string]string) *driver {
	all := map[string]string{"size": "1B"}
	maps.Copy(all, options)
	return &driver{t: t, m: m, spec: sinkSpec(t, key, all)}
}

// named makes the driver that of another sink.
func (d *driver) named(id, name string) *driver {
	d.spec.ID, d.spec.Name = id, name
	return d
}

// start opens a new writer.
func (d *driver) start() error {
	d.spec.Epoch++
	opened, err := OpenSink(d.t.Context(), d.spec, d.m.open)
	if err != nil {
		return err
	}
	d.t.Cleanup(func() { opened.Close() })
	d.sink = opened.(connect.Gatherer)
	d.at, _, err = d.sink.Position(d.t.Context())
	return err
}

// write commits rows with the given IDs at a tick.
func (d *driver) write(tick uint64, whole bool, ids ...int64) error {
	var changes []connect.Change
	for _, id := range ids {
		changes = append(changes, change(tick, id, fmt.Sprint("v", id), false))
	}
	return d.commit(tick, whole, changes)
}

func (d *driver) commit(tick uint64, whole bool, changes []connect.Change) error {
	if err := d.sink.Write(d.t.Context(), commitOf(changes, d.at, tick, whole)); err != nil {
		return err
	}
	d.at = tick
	return d.idle()
}

// idle calls Flush as if an hour had passed.
func (d *driver) idle() error {
	later := func() time.Time { return time.Now().Add(time.Hour) }
	switch s := d.sink.(type) {
	case *sink:
		s.now, s.probed = later, time.Time{}
	case *tableSink:
		s.now, s.probed = later, time.Time{}
	}
	_, err := d.sink.Flush(d.t.Context())
	return err
}

func (d *driver) must(errs ...error) {
	d.t.Helper()
	for i, err := range errs {
		if err != nil {
			d.t.Fatalf("step %d: %v", i+1, err)
		}
	}
}

func (d *driver) fails(err error, text string) {
	d.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		d.t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func (d *driver) metadata() *tableMetadata {
	d.t.Helper()
	meta, err := newestMetadata(d.t.Context(), d.m)
	d.must(err)
	return meta
}

// expect compares the IDs of the rows in the files or the table.
func (d *driver) expect(want ...int64) {
	d.t.Helper()
	var rows []map[string]any
	if d.spec.Options.Text("format") == "iceberg" {
		var err error
		rows, err = scan(d.t.Context(), d.m, d.metadata().current(), map[string]bool{})
		d.must(err)
	} else {
		rows, _ = rowsIn(d.t, d.m)
	}
	var got []int64
	for _, row := range rows {
		got = append(got, int64(row["id"].(float64)))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		d.t.Fatalf("the rows are %v, want %v; files: %q", got, want, d.m.names())
	}
}
