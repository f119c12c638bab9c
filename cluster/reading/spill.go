package reading

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/tempfile"
)

// Spill is the disk space for rows that exceed a statement's memory. Each statement that spills has one file in a directory of the node's data.
// The file is unlinked at once, so that nothing is left of it after a crash. Where open files cannot be unlinked, the next start removes them.
type Spill struct {
	Encrypt bool // set before the first use

	dir  string
	free func() uint64 // bytes of the disk
	used atomic.Int64  // bytes, of all statements
}

// spillPage is the unit in which runs allocate space in their statement's file, in bytes.
const spillPage = 64 << 10

// lookEvery is after how many bytes of a file the free disk space is checked again.
const lookEvery = 8 << 20

// OpenSpill empties the folder.
func OpenSpill(dir string, free func() uint64) (*Spill, error) {
	err := os.RemoveAll(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "the directory for temporary files")
	}
	return &Spill{dir: dir, free: free}, nil
}

func (s *Spill) createFile() (*tempfile.File, error) {
	create := tempfile.NewUnencrypted
	if s.Encrypt {
		create = tempfile.New
	}
	f, err := create(s.dir)
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "could not create a temporary file in %s", s.dir)
	}
	return f, nil
}

// statementSpill is the file of one statement. Its runs share the file, because a query may have thousands of them. It is not for concurrent use.
type statementSpill struct {
	space  *Spill
	file   *tempfile.File // nil until the first run
	size   int64          // bytes
	unused []int64        // offsets of the pages of closed runs
	framed []byte         // the block that is being appended
}

// NewSpill returns temporary disk space for one statement. end frees it.
func (gw *Gateway) NewSpill() (space operator.Spill, end func() error) {
	s := &statementSpill{space: gw.spill}
	return s, s.end
}

// NewRun implements operator.Spill.
func (s *statementSpill) NewRun() (operator.SpillRun, error) {
	if s.file == nil {
		var err error
		if s.file, err = s.space.createFile(); err != nil {
			return nil, err
		}
	}
	return &spillRun{of: s}, nil
}

// allocate returns the offset of a free page. Statements use at most half of the space that the disk has for them.
func (s *statementSpill) allocate() (int64, error) {
	if n := len(s.unused); n > 0 {
		page := s.unused[n-1]
		s.unused = s.unused[:n-1]
		return page, nil
	}
	page, used := s.size, s.space.used.Add(spillPage)
	if s.size += spillPage; s.size%lookEvery == 0 && uint64(used) > s.space.free() {
		return 0, fault.SQL(fault.Exhausted, "53100", "statements need more than %d MiB of temporary disk space on this node, and %d MiB are free; filter or aggregate more",
			used>>20, s.space.free()>>20)
	}
	return page, nil
}

// end removes the file, with all runs.
func (s *statementSpill) end() error {
	if s.file == nil {
		return nil
	}
	s.space.used.Add(-s.size)
	err := s.file.Close()
	*s = statementSpill{space: s.space}
	return spillError(err)
}

func spillError(err error) error {
	if err == nil {
		return nil
	}
	return fault.Wrap(fault.Unavailable, err, "the statement could not use its temporary file")
}

// spillRun is a sequence of blocks, each after its length, in pages of a statement's file.
type spillRun struct {
	of    *statementSpill
	pages []int64 // offsets in the file
	size  int64   // bytes that were appended
	read  int64   // bytes that Next has read
	block []byte
}

// Append implements operator.SpillRun.
func (r *spillRun) Append(block []byte) error {
	s := r.of
	s.framed = append(binary.LittleEndian.AppendUint32(s.framed[:0], uint32(len(block))), block...)
	for int64(len(r.pages))*spillPage < r.size+int64(len(s.framed)) {
		page, err := s.allocate()
		if err != nil {
			return err
		}
		r.pages = append(r.pages, page)
	}
	return r.transfer(s.framed, &r.size, s.file.WriteAt)
}

// transfer reads or writes b at a position in the run, and advances the position.
func (r *spillRun) transfer(b []byte, position *int64, move func(b []byte, offset int64) (int, error)) error {
	for len(b) > 0 {
		within := *position % spillPage
		n, err := move(b[:min(int64(len(b)), spillPage-within)], r.pages[*position/spillPage]+within)
		if err != nil {
			return spillError(err)
		}
		b, *position = b[n:], *position+int64(n)
	}
	return nil
}

// Next implements operator.SpillRun.
func (r *spillRun) Next() ([]byte, error) {
	if r.read == r.size {
		r.block = nil // many runs may wait to be read again
		return nil, nil
	}
	const lengthBytes = 4
	r.block = slices.Grow(r.block[:0], lengthBytes)[:lengthBytes]
	if err := r.transfer(r.block, &r.read, r.of.file.ReadAt); err != nil {
		return nil, err
	}
	n := int(binary.LittleEndian.Uint32(r.block))
	r.block = slices.Grow(r.block[:0], n)[:n]
	return r.block, r.transfer(r.block, &r.read, r.of.file.ReadAt)
}

// End implements operator.SpillRun.
func (r *spillRun) End() int64 { return r.size }

// SeekTo implements operator.SpillRun.
func (r *spillRun) SeekTo(position int64) { r.read = position }

// Close implements operator.SpillRun. It may be called twice.
func (r *spillRun) Close() error {
	r.of.unused = append(r.of.unused, r.pages...)
	*r = spillRun{of: r.of}
	return nil
}

// SpillDir is where in the data folder.
func SpillDir(data string) string { return filepath.Join(data, "sort") }
