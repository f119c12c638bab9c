// Package storetest checks that a connector's store keeps what package files asks of it.
package storetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/files"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage/objstore"
)

// Run writes files through a connector's sinks, in each format, and reads them with its sources. given are the options, with a path of which the test makes
// folders of its own.
func Run(t *testing.T, c *connect.Connector, open files.Opener, given map[string]string) {
	given["path"] += fmt.Sprintf("/%d", time.Now().UnixNano())
	t.Run("store", func(t *testing.T) { checkStore(t, open, options(t, c.Connection, files.SourceOptions, given)) })
	for _, format := range []string{"json", "csv", "parquet"} {
		t.Run(format, func(t *testing.T) {
			with := map[string]string{"format": format, "partition_by": "region", "size": "20000B"}
			for k, v := range given {
				with[k] = v
			}
			with["path"] += "/" + format
			writeRows(t, c, options(t, c.Connection, files.SinkOptions, with))
			delete(with, "format")
			delete(with, "partition_by")
			delete(with, "size")
			readRows(t, c, options(t, c.Connection, files.SourceOptions, with))
		})
	}
}

func options(t *testing.T, connection, own []connect.Option, given map[string]string) connect.Options {
	t.Helper()
	o, err := connect.ParseOptions(slices.Concat(connection, own), given)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func checkStore(t *testing.T, open files.Opener, o connect.Options) {
	ctx := context.Background()
	store, folder, err := open(ctx, o, o.Text("path"))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if _, err := store.Open(ctx, folder+"/none"); !errors.Is(err, objstore.ErrMissing) {
		t.Errorf("open what isn't there: %v", err)
	}
	if err := store.Delete(ctx, folder+"/none"); err != nil {
		t.Errorf("delete what isn't there: %v", err)
	}
	if _, err := store.Stat(ctx, folder+"/none"); !errors.Is(err, objstore.ErrMissing) {
		t.Errorf("stat of a missing file: %v", err)
	}
	var made int
	var mu sync.Mutex
	var tries sync.WaitGroup
	for range 8 {
		tries.Go(func() {
			err := store.Create(ctx, folder+"/one", []byte("x"))
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				made++
			} else if !errors.Is(err, objstore.ErrExists) {
				t.Errorf("create what is there: %v", err)
			}
		})
	}
	if tries.Wait(); made != 1 {
		t.Errorf("%d of 8 have created a file", made)
	}
	for _, name := range []string{"b/1", "a=ü x%3A/2", "b-1", "one"} {
		for _, text := range []string{"old and long", "new"} { // the second replaces the first
			if err := store.Upload(ctx, folder+"/"+name, strings.NewReader(text), int64(len(text))); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := store.List(ctx, folder+"/one", func(e objstore.Entry) error { return fmt.Errorf("found %s", e.Name) }); err != nil {
		t.Errorf("listing a file as a directory: %v", err)
	}
	part := make([]byte, 2)
	if err := store.ReadAt(ctx, folder+"/one", part, 1); err != nil || string(part) != "ew" {
		t.Errorf("a ranged read returns %q, %v", part, err)
	}
	if err := store.ReadAt(ctx, folder+"/none", part, 0); !errors.Is(err, objstore.ErrMissing) {
		t.Errorf("a ranged read of a missing file: %v", err)
	}
	var found []string
	err = store.List(ctx, folder, func(e objstore.Entry) error {
		if single, err := store.Stat(ctx, e.Name); err != nil || single.Version != e.Version {
			t.Errorf("the listing has %+v, but Stat returns %+v, %v", e, single, err)
		}
		found = append(found, fmt.Sprintf("%s %d", strings.TrimPrefix(e.Name, folder+"/"), e.Size))
		return nil
	})
	if want := []string{"a=ü x%3A/2 3", "b-1 3", "b/1 3", "one 3"}; err != nil || !slices.Equal(found, want) {
		t.Errorf("there are %q, want %q: %v", found, want, err)
	}
}

var columns = record.Schema{{Name: "id", Type: record.BigInt}, {Name: "region", Type: record.Text}, {Name: "note", Type: record.Text}}

const rows = 3000

func rowOf(i int) []record.Value {
	row := []record.Value{{Type: record.BigInt, Int: int64(i)}, {Type: record.Text, Bytes: []byte([]string{"north", "a/b: ü"}[i%2])}, {Type: record.Text, Null: true}}
	if i%3 > 0 {
		row[2] = record.Value{Type: record.Text, Bytes: fmt.Appendf(nil, "say \"%d\",\nand more", i)}
	}
	return row
}

func writeRows(t *testing.T, c *connect.Connector, o connect.Options) {
	ctx := context.Background()
	sink, err := c.OpenSink(ctx, connect.SinkSpec{ID: "cluster/1", Name: "rows", Epoch: 1, Options: o, Columns: columns, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer sink.Close()
	if err := sink.Check(ctx); err != nil {
		t.Fatal(err)
	}
	if at, kept, err := sink.Position(ctx); at != 0 || !kept || err != nil {
		t.Fatal(at, kept, err)
	}
	const each = 1000
	for i := 0; i < rows; i += each {
		changes := iter.Seq2[*connect.Change, error](func(yield func(*connect.Change, error) bool) {
			for n := i; n < i+each && yield(&connect.Change{Row: rowOf(n), Tick: uint64(i + each)}, nil); n++ {
			}
		})
		err := sink.Write(ctx, &connect.Commit{Tick: uint64(i + each), Previous: uint64(i), Whole: i == 0, Changes: changes})
		if err != nil {
			t.Fatal(err)
		}
	}
	if at, err := sink.(connect.Gatherer).Flush(ctx); at != rows || err != nil { // all is old
		t.Fatalf("durable up to %d: %v", at, err)
	}
}

// readRows stops in the middle, and goes on.
func readRows(t *testing.T, c *connect.Connector, o connect.Options) {
	took := &Intake{Positions: connect.Positions{}}
	for _, upTo := range []int{1, rows} {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		took.until, took.stop = upTo, cancel
		src, err := c.OpenSource(ctx, connect.SourceSpec{Options: o, Columns: columns, Format: formats.JSON, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		if err := src.Read(ctx, took.Positions, took); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		if err := src.Close(); err != nil {
			t.Error(err)
		}
		cancel()
	}
	got := map[int]bool{}
	for _, value := range took.Values {
		var row struct {
			ID           int
			Region, Note *string
		}
		if err := json.Unmarshal(value, &row); err != nil {
			t.Fatalf("%s: %v", value, err)
		}
		want := rowOf(row.ID)
		if got[row.ID] || row.Region == nil || *row.Region != string(want[1].Bytes) || (row.Note == nil) != want[2].Null || row.Note != nil && *row.Note != string(want[2].Bytes) {
			t.Fatalf("%s is there twice, or wrong", value)
		}
		got[row.ID] = true
	}
	if len(got) != rows {
		t.Errorf("%d rows, want %d", len(got), rows)
	}
}

// Intake keeps what a source reads, up to so many records: then it cancels the source's context.
type Intake struct {
	Values    [][]byte
	Positions connect.Positions
	until     int
	stop      func()
}

// Send is that of connect.Intake.
func (i *Intake) Send(ctx context.Context, records ...connect.Record) error {
	for _, r := range records {
		i.Values = append(i.Values, r.Value)
	}
	return ctx.Err()
}

// Reached is that of connect.Intake.
func (i *Intake) Reached(split, position string) {
	if i.Positions[split] = position; len(i.Values) >= i.until {
		i.stop()
	}
}

// Behind is that of connect.Intake.
func (i *Intake) Behind(string, int64, time.Duration) {}
