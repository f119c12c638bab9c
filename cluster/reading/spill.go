package reading

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
)

// Spill is the room on the disk that statements sort in. Each run is a file in a folder of the node's data that has lost its name already, so
// that nothing is left of it when the node ends, however that happens; where files in use keep their names, the next start removes them.
type Spill struct {
	dir  string
	free func() uint64 // bytes of the disk
	used atomic.Int64  // bytes, of all statements
}

// spillBuffer is how much of a run is read and written at a time.
const spillBuffer = 64 << 10

// OpenSpill empties the folder.
func OpenSpill(dir string, free func() uint64) (*Spill, error) {
	err := os.RemoveAll(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "the directory for temporary sort files")
	}
	return &Spill{dir: dir, free: free}, nil
}

// statementSpill is what one statement has there. It is not for concurrent use.
type statementSpill struct {
	space *Spill
	runs  []*spillRun
}

// NewRun implements operator.Spill.
func (s *statementSpill) NewRun() (operator.SpillRun, error) {
	f, err := os.CreateTemp(s.space.dir, "sort-") // for the node's user only
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "ORDER BY could not create a temporary file in %s", s.space.dir)
	}
	r := &spillRun{space: s.space, file: f, named: os.Remove(f.Name()) != nil}
	r.out = bufio.NewWriterSize(f, spillBuffer)
	s.runs = append(s.runs, r)
	return r, nil
}

// end lets all runs go.
func (s *statementSpill) end() error {
	var err error
	for _, r := range s.runs {
		err = errors.Join(err, r.Close())
	}
	return err
}

// spillRun is blocks, each after its length.
type spillRun struct {
	space *Spill
	file  *os.File
	named bool // the file can only be removed once it is closed
	out   *bufio.Writer
	in    *bufio.Reader // once it is read
	size  int64
	block []byte
}

// lookEvery is after how many bytes of a run the disk is looked at again.
const lookEvery = 8 << 20

// Append implements operator.SpillRun. Statements take at most half of what the disk has.
func (r *spillRun) Append(block []byte) error {
	more := int64(4 + len(block))
	used, before := r.space.used.Add(more), r.size
	if r.size += more; r.size/lookEvery != before/lookEvery && uint64(used) > r.space.free() {
		return fault.SQL(fault.Exhausted, "53100", "ORDER BY needs more than %d MiB of disk space on this node, and %d MiB are free; filter or aggregate more, or add LIMIT",
			used>>20, r.space.free()>>20)
	}
	var length [4]byte
	binary.LittleEndian.PutUint32(length[:], uint32(len(block)))
	_, err := r.out.Write(length[:])
	if err == nil {
		_, err = r.out.Write(block)
	}
	return unsorted(err)
}

func unsorted(err error) error {
	if err == nil {
		return nil
	}
	return fault.Wrap(fault.Unavailable, err, "ORDER BY could not use its temporary file")
}

// Next implements operator.SpillRun.
func (r *spillRun) Next() ([]byte, error) {
	if r.in == nil {
		if err := r.out.Flush(); err != nil {
			return nil, unsorted(err)
		}
		if _, err := r.file.Seek(0, io.SeekStart); err != nil {
			return nil, unsorted(err)
		}
		r.in, r.out = bufio.NewReaderSize(r.file, spillBuffer), nil
	}
	var length [4]byte
	if _, err := io.ReadFull(r.in, length[:]); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, unsorted(err)
	}
	n := int(binary.LittleEndian.Uint32(length[:]))
	if cap(r.block) < n {
		r.block = make([]byte, n)
	}
	r.block = r.block[:n]
	_, err := io.ReadFull(r.in, r.block)
	return r.block, unsorted(err)
}

// Close implements operator.SpillRun. It may be called twice.
func (r *spillRun) Close() error {
	if r.file == nil {
		return nil
	}
	r.space.used.Add(-r.size)
	name := r.file.Name()
	err := r.file.Close()
	if r.named {
		err = errors.Join(err, os.Remove(name))
	}
	r.file, r.in, r.out, r.block = nil, nil, nil, nil
	return unsorted(err)
}

// SpillDir is where in the data folder.
func SpillDir(data string) string { return filepath.Join(data, "sort") }
