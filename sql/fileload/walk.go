package fileload

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/xlsx"
)

const (
	// A file counts as a decompression bomb if it grows beyond bombBytes, and to more than bombRatio times its size. Real data stays below 50.
	bombBytes = 64 << 20
	bombRatio = 250
	// workbookBombBytes replaces bombBytes for a workbook, whose XML is slow to parse.
	workbookBombBytes = 8 << 20
	// From suspectBytes on, a file with such a ratio is checked ahead of the parser.
	suspectBytes = 2 << 20
	// maxMembers bounds the data files of an archive that a node reads.
	maxMembers = 10_000
	// maxDirectory bounds the directory of a ZIP archive, in bytes. Its entries need several times as much memory.
	maxDirectory = 8 << 20
)

// errStop ends a walk whose consumer wants no more parts.
var errStop = errors.New("stop")

// walker makes one pass over files. It unpacks them and finds their parts.
type walker struct {
	ctx     context.Context
	o       *Options
	columns *datafile.ColumnNames // of the stream; nil if they are being inferred
	raw     bool                  // the stream stores lines as they are
	several bool                  // there may be more than one part

	expanded atomic.Int64 // bytes after decompression
	records  int64
	yield    func(*part, error) bool
}

// source is a file, or a member of an archive.
type source struct {
	File
	member bool
	stream io.Reader // if it cannot be read at an offset
}

// parts yields the tables of the files. A part is valid until the next one. An error is the last element.
func (w *walker) parts(files []File) iter.Seq2[*part, error] {
	return func(yield func(*part, error) bool) {
		w.yield, w.several = yield, len(files) > 1
		for _, f := range files {
			if err := w.file(f); err != nil {
				if !errors.Is(err, errStop) {
					yield(nil, inFile(f.Name, err))
				}
				return
			}
		}
	}
}

func (w *walker) file(f File) error {
	s := source{File: f}
	switch {
	case f.IsPipe():
		ahead := newReadAhead(w.ctx, f.pipe)
		defer ahead.abandon()
		s.stream = readerFunc(func(b []byte) (int, error) {
			n, err := ahead.Read(b)
			w.progress(n)
			return n, err
		})
		return w.open(s)
	case f.path != "":
		opened, err := os.Open(f.path)
		if err != nil {
			return err
		}
		defer opened.Close()
		s.data = opened
	}
	s.data = &watchedFile{w: w, data: s.data, unread: f.Size}
	return w.open(s)
}

// open decompresses a source and passes it to the reader of its format.
func (w *walker) open(s source) error {
	in := s.stream
	if in == nil {
		in = io.NewSectionReader(s.data, 0, s.Size)
	}
	consumed := int64(0)
	content, err := datafile.Open(readerFunc(func(b []byte) (int, error) {
		n, err := in.Read(b)
		consumed += int64(n)
		return n, err
	}), uint64(w.o.Memory))
	if err != nil {
		return err
	}
	// Loading text into an existing stream needs constant memory and no disk, so it accepts any ratio.
	guarded, produced := w.columns == nil || content.Binary != "", int64(0)
	mayLookAhead := s.stream == nil && (guarded || w.o.MaxBytes > 0)
	plain := readerFunc(func(b []byte) (int, error) {
		n, err := content.Read(b)
		if produced += int64(n); guarded && isBomb(produced, consumed) {
			return 0, errBomb
		}
		if mayLookAhead && isSuspect(produced, consumed-int64(content.Size())) { // the decompressor has not used its whole buffer yet
			mayLookAhead = false
			if err := w.checkExpansion(s, guarded); err != nil {
				return 0, err
			}
		}
		if over := w.charge(n); over != nil {
			return 0, over
		}
		return n, err
	})
	switch content.Binary {
	case "":
		return w.text(s, plain, content.Compressed)
	case datafile.Avro:
		w.warnUnused(s, "Avro")
		return w.avro(s, plain)
	}
	if s.stream != nil || content.Compressed { // Parquet and ZIP keep their directories at the end
		temp, size, remove, err := spool(plain)
		if err != nil {
			return err
		}
		defer remove()
		s.data, s.Size = temp, size
	}
	if content.Binary == datafile.Parquet {
		w.warnUnused(s, "Parquet")
		return w.parquet(s)
	}
	return w.archive(s)
}

var errBomb = fault.New(fault.TooLarge, "the file expands to more than %d times its size, as a decompression bomb does; if you trust it, decompress it first", bombRatio)

func isBomb(expanded, stored int64) bool { return expanded > bombBytes && expanded/bombRatio > stored }

func isSuspect(expanded, stored int64) bool {
	return expanded > suspectBytes && expanded/bombRatio > stored
}

// checkExpansion decompresses a file without parsing it, which reaches a limit about a hundred times sooner.
func (w *walker) checkExpansion(s source, guarded bool) error {
	stored := io.NewSectionReader(s.data, 0, s.Size)
	content, err := datafile.Open(stored, uint64(w.o.Memory))
	for expanded := int64(0); err == nil && expanded <= max(bombBytes, w.o.MaxBytes); {
		var n int
		n, err = content.Discard(chunkBytes)
		consumed, _ := stored.Seek(0, io.SeekCurrent)
		if expanded += int64(n); guarded && isBomb(expanded, consumed) {
			return errBomb
		} else if w.o.MaxBytes > 0 && expanded > w.o.MaxBytes {
			return w.charge(int(expanded))
		}
	}
	return nil // the parser reports a damaged file
}

// charge accounts for n bytes of decompressed or decoded data.
func (w *walker) charge(n int) error {
	if w.o.MaxBytes > 0 && w.expanded.Add(int64(n)) > w.o.MaxBytes {
		return fault.New(fault.TooLarge, "the data exceeds %d MiB after decompression; split it, or load it with millrace send", w.o.MaxBytes>>20)
	}
	return nil
}

func (w *walker) progress(n int) {
	if w.o.Progress != nil {
		w.o.Progress.Add(int64(n))
	}
}

// archive reads a workbook, or the data files of a ZIP archive.
func (w *walker) archive(s source) error {
	budget := min(maxDirectory, w.o.Memory/8)
	directory := &limitedFile{data: s.data, left: budget}
	archive, err := zip.NewReader(directory, s.Size)
	if directory.left < 0 {
		return fault.New(fault.TooLarge, "the archive has too many files; extract it first")
	} else if err != nil && !errors.Is(err, zip.ErrInsecurePath) { // nothing is extracted
		return fmt.Errorf("the ZIP archive or workbook is damaged or truncated: %w", err)
	}
	directory.unlimited = true
	var names []string
	total := int64(0) // package zip fails if a member exceeds the size that it declares
	for _, f := range archive.File {
		name := f.Name
		if f.FileInfo().IsDir() {
			name = ".directory" // hidden
		}
		switch names = append(names, name); {
		case f.Flags&1 != 0:
			return errors.New("the archive is encrypted; extract it first")
		case name == "mimetype" || name == "[Content_Types].xml":
			if !xlsx.Is(archive) {
				return errors.New("the file is a document, or a workbook in a format other than xlsx; save the sheet as xlsx or CSV")
			}
		}
		if total += int64(min(f.UncompressedSize64, 1<<50)); isBomb(total, s.Size) {
			return errBomb
		}
	}
	switch {
	case w.o.MaxBytes > 0 && total > w.o.MaxBytes: // refused before any member is parsed
		return w.charge(int(min(total, w.o.MaxBytes+1)))
	case xlsx.Is(archive) && total > workbookBombBytes && isSuspect(total, s.Size):
		return fault.New(fault.TooLarge, "the workbook expands to more than %d times its size, as a decompression bomb does; if you trust it, save the sheet as CSV", bombRatio)
	case xlsx.Is(archive):
		if err := w.charge(int(total)); err != nil {
			return err
		}
		return w.workbook(s, archive)
	case s.member:
		return errors.New("the archive contains another archive; extract it first")
	}
	chosen := chooseData(s.Name, names, w.o.Warn)
	if len(chosen) == 0 {
		return fmt.Errorf("the archive has no data files: %w", errNoDataFiles)
	}
	if w.o.MaxBytes > 0 && len(chosen) > maxMembers {
		return fault.New(fault.TooLarge, "the archive has more than %d files; split it, or load it with millrace send", maxMembers)
	}
	w.several = w.several || len(chosen) > 1
	for _, i := range chosen {
		if err := w.member(s, archive.File[i]); err != nil {
			return fmt.Errorf("%.200q: %w", names[i], err)
		}
	}
	return nil
}

func (w *walker) member(archive source, f *zip.File) error {
	in, err := f.Open()
	if err != nil {
		return err
	}
	defer in.Close()
	file := File{Name: archive.Name + "/" + f.Name, Size: int64(f.UncompressedSize64), partitions: append(partitionsOf(f.Name), archive.partitions...)}
	file.unknownExtension = !hasDataExtension(f.Name)
	return w.open(source{File: file, member: true, stream: in})
}

// emit passes a part to the consumer.
func (w *walker) emit(s source, p *part) error {
	p.w, p.name, p.partitions, p.changed = w, s.Name, s.partitions, true
	if w.several {
		p.at.File = s.Name
	}
	if !w.yield(p, nil) {
		return errStop
	}
	return nil
}

// warn reports a fact about a source.
func (w *walker) warn(s source, format string, args ...any) {
	w.o.Warn(s.Name + ": " + fmt.Sprintf(format, args...))
}

// warnUnused reports the options that do not apply to the format of the only source.
func (w *walker) warnUnused(s source, format string) {
	check := func(name string, stated bool, formats ...string) {
		if stated && !w.several && !slices.Contains(formats, format) {
			w.warn(s, "the option %s has no effect on %s files", name, format)
		}
	}
	check("sheet", w.o.sheet != "", "xlsx")
	check("skip", w.o.rows.Skip > 0, "CSV", "xlsx")
	check("columns", w.o.rows.Columns != nil, "CSV", "xlsx")
	check("delimiter", w.o.rows.Separator != 0, "CSV")
	check("quote", w.o.rows.Quote != 0, "CSV")
	check("encoding", w.o.encoding.Stated(), "CSV", "JSON")
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// watchedFile reports progress, and ends the reading when the walk is canceled.
type watchedFile struct {
	w      *walker
	data   io.ReaderAt
	unread int64 // some formats read parts of a file twice
}

func (f *watchedFile) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.w.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := f.data.ReadAt(b, offset)
	fresh := min(int64(n), f.unread)
	f.unread -= fresh
	f.w.progress(int(fresh))
	return n, err
}

// limitedFile fails once a number of bytes has been read.
type limitedFile struct {
	data      io.ReaderAt
	left      int64
	unlimited bool
}

func (f *limitedFile) ReadAt(b []byte, offset int64) (int, error) {
	if !f.unlimited {
		if f.left -= int64(len(b)); f.left < 0 {
			return 0, errors.New("read limit exceeded")
		}
	}
	return f.data.ReadAt(b, offset)
}
