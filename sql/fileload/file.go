package fileload

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/tempfile"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/infer"
)

// maxFiles bounds the files of a directory.
const maxFiles = 1_000_000

// File is one input. Only a pipe cannot be read more than once.
type File struct {
	Name string
	Size int64 // in bytes; 0 for a pipe

	path       string // of a file that is opened when it is read
	data       io.ReaderAt
	pipe       io.Reader
	partitions []partition

	unknownExtension bool // it was found in a directory or an archive, and its name does not show that it has data
}

// partition is a column's value from a directory name such as region=north.
type partition struct {
	name  string
	value cell
}

// Section returns a file whose content is the first size bytes of data.
func Section(name string, data io.ReaderAt, size int64) File {
	return File{Name: name, Size: size, data: data}
}

// Pipe returns a file that can be read only once. A Reader returns its records as they arrive. Infer needs the result of Spool instead.
func Pipe(name string, r io.Reader) File { return File{Name: name, pipe: r} }

// IsPipe reports whether the file can be read only once.
func (f File) IsPipe() bool { return f.pipe != nil }

// Find returns the regular file at a path, or the data files in a directory and its subdirectories, in the order of their names. warn
// receives the names of other files.
func Find(root string, warn func(text string)) ([]File, error) {
	info, err := os.Stat(root)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return []File{{Name: root, Size: info.Size(), path: root}}, nil
	}
	var names []string
	err = fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", root, err)
		case entry.IsDir() && name != "." && isHidden(name):
			return fs.SkipDir
		case len(names) == maxFiles:
			return fmt.Errorf("%s has more than %d files; send its subdirectories separately", root, maxFiles)
		case !entry.IsDir():
			names = append(names, name)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	var files []File
	for _, i := range chooseData(root, names, warn) {
		name := filepath.Join(root, filepath.FromSlash(names[i]))
		if info, err = os.Stat(name); err != nil {
			return nil, err
		} else if !info.Mode().IsRegular() {
			warn(name + " is skipped because it is not a regular file")
			continue
		}
		files = append(files, File{Name: name, Size: info.Size(), path: name, partitions: partitionsOf(names[i]), unknownExtension: !hasDataExtension(name)})
	}
	if !slices.ContainsFunc(files, func(f File) bool { return f.Size > 0 || !f.unknownExtension }) {
		return nil, fmt.Errorf("the directory %s has no data files: %w", root, errNoDataFiles)
	}
	return files, nil
}

// isHidden reports whether a path belongs to a tool rather than to the data, as _SUCCESS, __MACOSX and Excel's lock files do.
func isHidden(name string) bool {
	return slices.ContainsFunc(strings.Split(name, "/"), func(element string) bool {
		return strings.HasPrefix(element, ".") && element != "." || strings.HasPrefix(element, "~$") || strings.HasPrefix(element, "_") && !strings.Contains(element, "=")
	})
}

var dataExtensions = []string{".csv", ".tsv", ".tab", ".psv", ".json", ".jsonl", ".ndjson", ".parquet", ".pq", ".avro", ".xlsx", ".xlsm", ".zip"}

var errNoDataFiles = errors.New("no file has one of the extensions " + strings.Join(dataExtensions, ", "))

func hasDataExtension(name string) bool {
	return slices.Contains(dataExtensions, strings.ToLower(path.Ext(datafile.TrimCompression(name))))
}

// chooseData returns the indexes of the names that have the extension of a data file, or of all visible names if none has. They are sorted so
// that part-2 precedes part-10.
func chooseData(container string, names []string, warn func(string)) []int {
	var data, others []int
	for i, name := range names {
		switch {
		case isHidden(name):
		case hasDataExtension(name):
			data = append(data, i)
		default:
			others = append(others, i)
		}
	}
	if len(data) == 0 {
		data = others
	} else if len(others) > 0 {
		skipped := make([]string, len(others))
		for i, at := range others {
			skipped[i] = fmt.Sprintf("%q", names[at])
		}
		warn(fmt.Sprintf("%s: files without the extension of a data format are skipped: %s", container, listOf(skipped)))
	}
	slices.SortStableFunc(data, func(a, b int) int { return compareNames(names[a], names[b]) })
	return data
}

// compareNames compares runs of digits by their length first.
func compareNames(a, b string) int {
	digits := func(s string) int { return len(s) - len(strings.TrimLeft(s, "0123456789")) }
	for a != "" && b != "" {
		n, m := digits(a), digits(b)
		if n == 0 || m == 0 {
			n, m = 1, 1
		}
		if order := cmp.Or(cmp.Compare(n, m), strings.Compare(a[:n], b[:m])); order != 0 {
			return order
		}
		a, b = a[n:], b[m:]
	}
	return cmp.Compare(len(a), len(b))
}

// listOf joins the first few items.
func listOf(items []string) string {
	const most = 10
	if len(items) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:most], ", "), len(items)-most)
	}
	return strings.Join(items, ", ")
}

// partitionsOf returns the columns that Hive-style directories give a file. Writers of such directories omit the columns from the files.
func partitionsOf(name string) (out []partition) {
	unescape := func(s string) string {
		if plain, err := url.PathUnescape(s); err == nil {
			s = plain
		}
		return strings.ToValidUTF8(s, "\ufffd")
	}
	for element := range strings.SplitSeq(path.Dir(name), "/") {
		if column, value, ok := strings.Cut(element, "="); ok && value == "__HIVE_DEFAULT_PARTITION__" {
			out = append(out, partition{name: unescape(column)})
		} else if ok {
			out = append(out, partition{unescape(column), cell{kind: infer.Untyped, text: []byte(unescape(value))}})
		}
	}
	return out
}

// StreamName suggests the name of a stream for a file.
func StreamName(file string) string {
	base := datafile.TrimCompression(path.Base(filepath.ToSlash(file)))
	return cmp.Or(infer.Name(strings.TrimSuffix(base, path.Ext(base))), "data")
}

// Spool copies a pipe to a temporary file, and returns any other file as it is. The caller calls remove when it has read the file.
func Spool(ctx context.Context, f File) (spooled File, remove func(), err error) {
	if !f.IsPipe() {
		return f, func() {}, nil
	}
	in := newReadAhead(ctx, f.pipe)
	defer in.abandon()
	temp, size, remove, err := spool(&lineGuard{Reader: in})
	return Section(f.Name, temp, size), remove, inFile(f.Name, err)
}

func spool(r io.Reader) (temp *tempfile.File, size int64, remove func(), err error) {
	if temp, err = tempfile.New(""); err != nil {
		return nil, 0, nil, fault.Wrap(fault.Unavailable, err, "cannot create a temporary file")
	}
	remove = func() { temp.Close() }
	if size, err = io.Copy(temp, r); err != nil {
		remove()
		return nil, 0, nil, err
	}
	return temp, size, remove, nil
}

// lineGuard keeps an endless line from filling the disk.
type lineGuard struct {
	io.Reader
	run int // bytes since the last possible end of a record
}

func (g *lineGuard) Read(b []byte) (int, error) {
	const longest = 8 * defaultMaxRecord
	n, err := g.Reader.Read(b)
	if g.run += n; bytes.ContainsAny(b[:n], "\n\r}") {
		g.run = 0
	} else if g.run > longest {
		return 0, fault.New(fault.TooLarge, "a line exceeds the record size limit of %d bytes", defaultMaxRecord)
	}
	return n, err
}

// inFile prefixes an error with the name of its file, and gives it a kind unless it has one.
func inFile(name string, err error) error {
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if errors.Is(err, io.EOF) { // callers would take it for the end of the records
		err = io.ErrUnexpectedEOF
	}
	kind := fault.Invalid
	if known, ok := errors.AsType[*fault.Error](err); ok {
		kind = known.Kind
	}
	return fault.Wrap(kind, err, "%s", name)
}
