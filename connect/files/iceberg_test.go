package files

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/storage/objstore"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

// TestIceberg writes a table by the test of all sinks, and reads it as the format's specification says.
func TestIceberg(t *testing.T) {
	m := newMemory()
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: &connect.Connector{Sink: SinkOptions, OpenSink: func(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
			return OpenSink(ctx, spec, m.open)
		}},
		Options: map[string]string{"path": "out", "format": "iceberg", "size": "1B", "keep_snapshots": "0"}, // each commit is a snapshot
		Rule:    sinkcheck.Atomic,
		Rows:    func(ctx context.Context) ([]sinkcheck.Row, error) { return readTable(ctx, m) },
	})
}

// readTable returns the rows of a table's current snapshot.
func readTable(ctx context.Context, m *memory) ([]sinkcheck.Row, error) {
	meta, err := newestMetadata(ctx, m)
	if err != nil {
		return nil, err
	}
	rows, err := scan(ctx, m, meta.current(), map[string]bool{})
	var out []sinkcheck.Row
	for _, row := range rows {
		at, err := time.Parse(time.RFC3339Nano, row["at"].(string))
		if err != nil {
			return nil, err
		}
		out = append(out, sinkcheck.Row{ID: int64(row["id"].(float64)), Name: row["name"].(string), Amount: row["amount"].(float64), At: at})
	}
	return out, err
}

// newestMetadata returns empty metadata if there is no table.
func newestMetadata(ctx context.Context, m *memory) (*tableMetadata, error) {
	c, meta := &directoryCatalog{store: m, folder: "out"}, &tableMetadata{}
	version, err := c.newestListed(ctx)
	if errors.Is(err, objstore.ErrMissing) {
		return meta, nil
	} else if err != nil {
		return nil, err
	}
	text, err := readAll(ctx, m, c.file(version))
	return meta, errors.Join(err, json.Unmarshal(text, meta))
}

// scan applies a snapshot's deletes to its rows as the specification prescribes, and adds the files that it reads to used.
func scan(ctx context.Context, m *memory, s *snapshot, used map[string]bool) ([]map[string]any, error) {
	t := &tableFiles{store: m, folder: "out"}
	manifests, err := t.manifests(ctx, s)
	if err != nil || s == nil {
		return nil, err
	}
	used[s.ManifestList] = true
	type file struct {
		dataFile
		sequence int64
		rows     []map[string]any
	}
	var files []file
	for _, l := range manifests {
		var entries []manifestEntry
		used[l.Path] = true
		err := t.eachEntry(ctx, l, func(e manifestEntry, _ *partitionType) error {
			entries = append(entries, e)
			return nil
		})
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			used[e.File.Path] = true
			rows, err := readParquet(ctx, m, strings.TrimPrefix(e.File.Path, m.URL("")))
			if err != nil || int64(len(rows)) != e.File.Records {
				return nil, fmt.Errorf("%s has %d rows, not %d: %w", e.File.Path, len(rows), e.File.Records, err)
			}
			files = append(files, file{e.File, *e.Sequence, rows})
		}
	}
	deletedAt, positions := map[any]int64{}, map[[3]any]bool{}
	for _, d := range files {
		for _, row := range d.rows {
			if d.Content == contentEqualityDeletes {
				deletedAt[row["id"]] = max(deletedAt[row["id"]], d.sequence)
			} else if d.Content == contentPositionDeletes {
				positions[[3]any{row["file_path"], row["pos"], fmt.Sprint(d.Partition)}] = true
			}
		}
	}
	var out []map[string]any
	for _, f := range files {
		for i, row := range f.rows {
			if f.Content == contentRows && deletedAt[row["id"]] <= f.sequence && !positions[[3]any{f.Path, float64(i), fmt.Sprint(f.Partition)}] {
				out = append(out, row)
			}
		}
	}
	return out, nil
}

func readParquet(ctx context.Context, m *memory, name string) ([]map[string]any, error) {
	text, err := readAll(ctx, m, name)
	if err != nil {
		return nil, err
	}
	r, err := openRecords(bytes.NewReader(text), fileSpec{})
	if err != nil {
		return nil, err
	}
	defer r.close()
	var out []map[string]any
	for {
		text, err := r.next()
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		var row map[string]any
		if err = errors.Join(err, json.Unmarshal(text, &row)); err != nil {
			return nil, err
		}
		out = append(out, row)
	}
}
