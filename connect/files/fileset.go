package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/tempfile"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage/objstore"
)

// fileSet gathers one file for each partition. The files are unlinked temporary files, so a crash leaves nothing behind.
type fileSet struct {
	store  Store
	layout *layout
	open   map[string]*openFile
	// waiting holds the rows of partitions beyond maxOpen. The sink writes after the commit that brought them, which bounds their size.
	waiting map[string][][]record.Value
	checker encoder // discards its output; it finds waiting rows that the format cannot hold
	rows    int64
	number  int    // of the next files of this tick
	first   string // the first file that was stored, relative to the root
	folder  []byte
	row     []record.Value
}

// layout is how the rows are kept.
type layout struct {
	root       string // folder
	partitions []partition
	columns    []int // of the row that are in the file
	suffix     string
	encoder    func(io.Writer) (encoder, error)
}

// openFile is a file that is being encoded.
type openFile struct {
	temp *tempfile.File
	enc  encoder
	rows int64
}

const (
	// maxOpen bounds the files that are encoded at once, because each needs memory and a file descriptor.
	maxOpen = 200
	// maxPartitionPath bounds a row's directories below the root, in bytes. S3 allows 1,024 bytes for the whole name.
	maxPartitionPath = 700
)

func newFileSet(store Store, layout *layout) *fileSet {
	return &fileSet{store: store, layout: layout, open: map[string]*openFile{}, waiting: map[string][][]record.Value{}}
}

// add appends a row. An *unfitError means that the row cannot be stored, and that nothing was added.
func (s *fileSet) add(row []record.Value) (err error) {
	s.folder = s.folder[:0]
	for i, p := range s.layout.partitions {
		if i > 0 {
			s.folder = append(s.folder, '/')
		}
		if s.folder, err = p.appendFolder(s.folder, row); err != nil {
			return err
		}
	}
	if len(s.folder) > maxPartitionPath {
		return &unfitError{fmt.Sprintf("the values of partition_by produce a path of more than %d bytes", maxPartitionPath)}
	}
	s.row = s.row[:0]
	for _, i := range s.layout.columns {
		s.row = append(s.row, row[i])
	}
	f := s.open[string(s.folder)]
	if f == nil && len(s.open) == maxOpen {
		return s.postpone(string(s.folder), s.row)
	}
	if f == nil {
		if f, err = newOpenFile(s.layout.encoder); err != nil {
			return err
		}
		s.open[string(s.folder)] = f
	}
	if err = f.add(s.row); err == nil {
		s.rows++
	}
	return err
}

func (s *fileSet) postpone(folder string, row []record.Value) (err error) {
	if s.checker == nil {
		if s.checker, err = s.layout.encoder(io.Discard); err != nil {
			return err
		}
	}
	if err := s.checker.encode(row); err != nil {
		return err
	}
	row = slices.Clone(row)
	for i := range row {
		row[i].Bytes = slices.Clone(row[i].Bytes)
	}
	s.waiting[folder] = append(s.waiting[folder], row)
	s.rows++
	return nil
}

// crowded reports whether there are more partitions than can be encoded at once.
func (s *fileSet) crowded() bool { return len(s.waiting) > 0 }

// sizes returns the size of the largest file, and the total.
func (s *fileSet) sizes() (largest, all int64) {
	for _, f := range s.open {
		n := f.enc.size()
		largest, all = max(largest, n), all+n
	}
	return largest, all
}

// write stores the files under the names that a journal entry announces, and empties the set. If repeated is set, an earlier writer may have
// stored some of them. Those are complete and are left alone, because a reader may be in the middle of one.
func (s *fileSet) write(ctx context.Context, e entry, repeated bool) error {
	name := func(folder string) string {
		return path.Join(s.layout.root, folder, fmt.Sprintf("%s-%016d-%04d%s%s", e.Name, e.Writing, s.number, e.Tag, s.layout.suffix))
	}
	for _, folder := range slices.Concat(slices.Sorted(maps.Keys(s.open)), slices.Sorted(maps.Keys(s.waiting))) {
		if repeated {
			if _, err := s.store.Stat(ctx, name(folder)); err == nil {
				continue
			} else if !errors.Is(err, objstore.ErrMissing) {
				return err
			}
		}
		var err error
		if f := s.open[folder]; f == nil {
			err = putRows(ctx, s.store, name(folder), s.layout.encoder, slices.Values(s.waiting[folder]))
		} else if f.rows > 0 {
			err = f.put(ctx, s.store, name(folder))
		} else { // all its rows were refused
			continue
		}
		if err != nil {
			return err
		}
		if s.first == "" {
			s.first = strings.TrimPrefix(name(folder), path.Clean(s.layout.root)+"/")
		}
	}
	return s.close()
}

// close discards the rows that were not written.
func (s *fileSet) close() error {
	var errs []error
	for _, f := range s.open {
		errs = append(errs, f.temp.Close())
	}
	clear(s.open)
	clear(s.waiting)
	s.rows, s.checker = 0, nil
	return errors.Join(errs...)
}

func newOpenFile(newEncoder func(io.Writer) (encoder, error)) (*openFile, error) {
	temp, err := tempfile.New("")
	if err != nil {
		return nil, err
	}
	enc, err := newEncoder(temp)
	if err != nil {
		return nil, errors.Join(err, temp.Close())
	}
	return &openFile{temp: temp, enc: enc}, nil
}

func (f *openFile) add(row []record.Value) error {
	if err := f.enc.encode(row); err != nil {
		return err
	}
	f.rows++
	return nil
}

// put completes the file and stores it.
func (f *openFile) put(ctx context.Context, store Store, name string) error {
	if err := f.enc.finish(); err != nil {
		return err
	}
	size := f.temp.Size()
	return store.Upload(ctx, name, io.NewSectionReader(f.temp, 0, size), size)
}

// putRows encodes and stores a file at once.
func putRows(ctx context.Context, store Store, name string, newEncoder func(io.Writer) (encoder, error), rows iter.Seq[[]record.Value]) error {
	f, err := newOpenFile(newEncoder)
	if err != nil {
		return err
	}
	defer f.temp.Close()
	for row := range rows {
		if err := f.add(row); err != nil {
			return err
		}
	}
	return f.put(ctx, store, name)
}
