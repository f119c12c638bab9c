package files

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/internal/tempfile"
)

// The bounds of a file's column statistics, which every reader of the manifest has to decode.
const (
	maxBoundColumns = 100
	maxBoundBytes   = 64
)

// addedFile is a file that has been stored, but not committed.
type addedFile struct {
	dataFile
	typ *partitionType
}

// tableWriter writes the data files or the delete files of one partition.
type tableWriter struct {
	table   *icebergTable
	content int32
	shapes  []*shape
	tuple   tuple
	tick    uint64
	files   []addedFile

	// The file that is being encoded.
	temp   *tempfile.File
	enc    *parquetEncoder
	ranges []*valueRange // by leaf; nil for a leaf without statistics
}

// write appends a row, and stores the file once it has the target size.
func (w *tableWriter) write(ctx context.Context, row parquet.Row) (err error) {
	if w.temp == nil {
		if w.temp, err = tempfile.New(""); err != nil {
			return err
		}
		w.enc = newParquetEncoder(w.temp, w.shapes, w.table.compression)
		w.ranges = make([]*valueRange, len(w.enc.columns))
		for _, s := range w.shapes[:min(len(w.shapes), maxBoundColumns)] {
			switch s.kind {
			case kindInt, kindLong, kindDecimal, kindText, kindDate, kindTime:
				w.ranges[s.leaf] = &valueRange{kind: s.kind}
			}
		}
	}
	for _, v := range row {
		if r := w.ranges[v.Column()]; r != nil {
			r.add(v)
		}
	}
	if err := w.enc.write(row); err != nil || w.enc.rows%1024 != 0 {
		return err
	}
	if w.enc.size() >= w.table.fileSize {
		return w.flush(ctx)
	}
	return working(ctx)
}

// flush stores the current file, if it has rows.
func (w *tableWriter) flush(ctx context.Context) error {
	if w.temp == nil {
		return nil
	}
	defer w.close()
	if err := w.enc.finish(); err != nil {
		return err
	}
	t := w.table
	// The random part keeps a stale writer from overwriting a file of the table.
	name := path.Join(t.files.folder, "data", fmt.Sprintf("%s-%016d-%s-%s.parquet", fileName(t.name), w.tick, t.files.tag, strings.ToLower(rand.Text()[:12])))
	f := dataFile{Content: w.content, Path: t.files.url(name), Format: "PARQUET", Partition: w.tuple.record(), Records: int64(w.enc.rows), Size: w.enc.out.n}
	w.addStatistics(&f)
	if err := t.files.store.Upload(ctx, name, io.NewSectionReader(w.temp, 0, f.Size), f.Size); err != nil {
		return err
	}
	w.files = append(w.files, addedFile{f, w.tuple.typ})
	if w.content != contentRows || len(t.key) == 0 {
		return nil
	}
	return t.cacheKeys(ctx, &liveFile{path: f.Path, size: f.Size, records: f.Records}, w.temp) // saves a download
}

func (w *tableWriter) addStatistics(f *dataFile) {
	var values, nulls []columnMetric[int64]
	var lower, upper []columnMetric[[]byte]
	for _, s := range w.shapes {
		r, id := w.ranges[s.leaf], int32(s.id)
		if r == nil {
			continue
		}
		values, nulls = append(values, columnMetric[int64]{id, f.Records}), append(nulls, columnMetric[int64]{id, r.nulls})
		// Readers match a delete file with its data file by the bounds of the path.
		if r.values > 0 && (max(len(r.lower), len(r.upper)) <= maxBoundBytes || id == deletedPathID) {
			lower, upper = append(lower, columnMetric[[]byte]{id, r.lower}), append(upper, columnMetric[[]byte]{id, r.upper})
		}
	}
	f.Values, f.Nulls, f.Lower, f.Upper = &values, &nulls, &lower, &upper
}

// close discards the current file.
func (w *tableWriter) close() {
	if w.temp != nil {
		w.temp.Close() // its contents are stored or not needed
	}
	w.temp, w.enc = nil, nil
}
