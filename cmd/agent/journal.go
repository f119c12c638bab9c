package agent

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// A journal's folder has the file state, and segments whose names are the numbers of their first entries. An entry is
//
//	size of the rest (4 bytes), its CRC-32C (4), size of the positions (4), count of records (4), size of the records (4), positions in JSON, records
//
// in little endian; the records are an encoded millrace.v1.Records, compressed with zstd.

const (
	entryHead = 20
	// segmentBytes is when the next segment is begun. One is removed when all of its entries are sent.
	segmentBytes = 8 << 20
	// stateEvery is how often the state is written, at most. It may be old: entries that are sent again are recognised.
	stateEvery = time.Second
	// journalVersion is that of the format. A program that knows lower ones only refuses the folder.
	journalVersion = 1
)

// line is what a producer needs to go on in one partition.
type line struct {
	Producer uint64 `json:"producer"`
	Next     uint64 `json:"next"` // sequence of the next batch
}

// placement records how entries are split among the partitions. An entry that is sent again must be split as before, because the cluster
// recognizes a batch by its sequence number alone.
type placement struct {
	Width  int     `json:"width"`            // 0: nothing has been sent
	Stored []share `json:"stored,omitempty"` // the parts of the first entry that were sent before the stream was widened
}

// share is the records of an entry that belong to one partition at one width.
type share struct {
	Width     int    `json:"width"`
	Partition uint32 `json:"partition"`
}

// state is what the file of that name has.
type state struct {
	Version   int             `json:"version"`
	Stream    string          `json:"stream"`
	First     uint64          `json:"first"` // entry to be sent next
	Lines     map[uint32]line `json:"lines"` // by partition, as they are before that entry
	Placement placement       `json:"placement"`
	Positions positions       `json:"positions"`
}

// journal keeps entries on disk until they are sent. It isn't for use by several goroutines, but for head, which one may call beside the others.
type journal struct {
	dir      string
	limit    int64
	state    state
	segments []segment
	next     uint64 // number of the entry that is written next
	out      *os.File
	written  time.Time // the state
	cut      int64     // bytes at the ends of segments that weren't whole entries when it was opened
	scratch  []byte
}

// segment is a file of entries.
type segment struct {
	first uint64
	size  int64 // bytes
}

// entry is one that is to be sent.
type entry struct {
	number  uint64
	count   int
	size    int    // of the records, uncompressed
	records []byte // compressed
}

// openJournal opens a journal, and returns the positions behind its last entry. What a crash has left half written at the end is cut off: its positions are
// lost with it, so that inputs read it again.
func openJournal(dir, stream string, limit int64) (*journal, positions, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, nil, err
	}
	j := &journal{dir: dir, limit: limit, state: state{Version: journalVersion, Stream: stream, First: 1, Lines: map[uint32]line{}, Positions: positions{}}}
	text, err := os.ReadFile(filepath.Join(dir, "state"))
	if err == nil {
		err = json.Unmarshal(text, &j.state)
	}
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, nil, fmt.Errorf("%s: %w", filepath.Join(dir, "state"), err)
	case j.state.Version > journalVersion:
		return nil, nil, fmt.Errorf("%s was written by a newer version of the agent; run that version", dir)
	case j.state.Stream != stream:
		return nil, nil, fmt.Errorf("%s is the buffer of stream %q, not %q", dir, j.state.Stream, stream)
	}
	last := maps.Clone(j.state.Positions)
	if last == nil {
		last = positions{}
	}
	j.next = j.state.First
	if err := j.scan(last); err != nil {
		return nil, nil, err
	}
	if err := j.save(j.state.Lines, last); err != nil { // a folder that can't be written is told at once
		return nil, nil, err
	}
	return j, last, nil
}

// scan finds the segments and takes in the positions of their entries.
func (j *journal) scan(last positions) error {
	files, err := filepath.Glob(filepath.Join(j.dir, "*.entries"))
	if err != nil {
		return err
	}
	slices.Sort(files) // their numbers have the same length
	for _, path := range files {
		first, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(path), ".entries"), 10, 64)
		if err != nil {
			continue
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		in, size, number := bufio.NewReaderSize(f, 64<<10), int64(0), first
		for {
			at, n, err := readPositions(in)
			if err != nil {
				break // the end, or what a crash has left
			}
			for name, p := range at {
				if last[name] = p; p == nil || string(p) == "null" {
					delete(last, name)
				}
			}
			size += n
			number++
		}
		info, err := f.Stat()
		if err == nil && info.Size() > size {
			j.cut += info.Size() - size
			err = f.Truncate(size)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
		if number <= j.state.First { // all sent
			if err := os.Remove(path); err != nil {
				return err
			}
			continue
		}
		j.segments = append(j.segments, segment{first, size})
		j.next = number
	}
	return nil
}

var errDamaged = errors.New("the entry is damaged")

// readPositions reads an entry, and returns its positions and size.
func readPositions(in io.Reader) (positions, int64, error) {
	body, err := readEntry(in)
	if err != nil {
		return nil, 0, err
	}
	at := positions{}
	n := binary.LittleEndian.Uint32(body)
	if int(n) > len(body)-entryHead+8 || json.Unmarshal(body[12:12+n], &at) != nil {
		return nil, 0, errDamaged
	}
	return at, int64(len(body)) + 8, nil
}

// readEntry returns an entry without its size and checksum.
func readEntry(in io.Reader) ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size < entryHead-8 || size > 64<<20 {
		return nil, errDamaged
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(in, body); err != nil {
		return nil, err
	}
	if formats.Checksum(body) != binary.LittleEndian.Uint32(head[4:]) {
		return nil, errDamaged
	}
	return body, nil
}

// bytes is how much is on disk.
func (j *journal) bytes() (n int64) {
	for _, s := range j.segments {
		n += s.size
	}
	return n
}

func (j *journal) full() bool { return j.bytes() >= j.limit }

func (j *journal) path(first uint64) string {
	return filepath.Join(j.dir, fmt.Sprintf("%020d.entries", first))
}

// write appends an entry, which is on disk when it returns.
func (j *journal) write(records *formats.BatchBuilder, at positions) error {
	where, err := json.Marshal(at)
	if err != nil {
		return err
	}
	raw := records.Payload()
	packed, err := formats.Compress(j.scratch[:0], raw, millracev1.Compression_COMPRESSION_ZSTD)
	if err != nil {
		return err
	}
	j.scratch = packed
	out := make([]byte, entryHead, entryHead+len(where)+len(packed))
	binary.LittleEndian.PutUint32(out[8:], uint32(len(where)))
	binary.LittleEndian.PutUint32(out[12:], uint32(records.Count()))
	binary.LittleEndian.PutUint32(out[16:], uint32(len(raw)))
	out = append(append(out, where...), packed...)
	binary.LittleEndian.PutUint32(out, uint32(len(out)-8))
	binary.LittleEndian.PutUint32(out[4:], formats.Checksum(out[8:]))

	if j.out == nil || j.segments[len(j.segments)-1].size >= segmentBytes {
		if err := j.begin(); err != nil {
			return err
		}
	}
	s := &j.segments[len(j.segments)-1]
	if _, err := j.out.WriteAt(out, s.size); err != nil { // over what an earlier try has left
		return err
	}
	if err := j.out.Sync(); err != nil {
		return err
	}
	s.size += int64(len(out))
	j.next++
	return nil
}

// begin begins a segment.
func (j *journal) begin() error {
	f, err := os.OpenFile(j.path(j.next), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err := syncDir(j.dir); err != nil {
		return errors.Join(err, f.Close())
	}
	if j.out != nil {
		if err := j.out.Close(); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	j.out = f
	if n := len(j.segments); n > 0 && j.segments[n-1].first == j.next { // it was begun and got nothing
		j.segments = j.segments[:n-1]
	}
	j.segments = append(j.segments, segment{first: j.next})
	return nil
}

// reader reads the entries of a journal in their order.
type reader struct {
	f      *os.File
	in     *bufio.Reader
	number uint64 // of the entry that it is at
}

// entry returns the entry of a number, which must have been written. first is that of its segment.
func (r *reader) entry(path string, first, number uint64) (entry, error) {
	if r.f == nil || r.f.Name() != path || r.number > number {
		r.close()
		f, err := os.Open(path)
		if err != nil {
			return entry{}, err
		}
		r.f, r.in, r.number = f, bufio.NewReaderSize(f, 64<<10), first
	}
	for {
		body, err := readEntry(r.in)
		if err != nil {
			r.close()
			return entry{}, fmt.Errorf("%s, entry %d: %w", path, r.number, err)
		}
		r.number++
		if r.number == number+1 {
			where := binary.LittleEndian.Uint32(body)
			return entry{number: number, count: int(binary.LittleEndian.Uint32(body[4:])), size: int(binary.LittleEndian.Uint32(body[8:])), records: body[12+where:]}, nil
		}
	}
}

func (r *reader) close() {
	if r.f != nil {
		r.f.Close()
		r.f = nil
	}
}

// pop forgets the first entry, which was sent; lines are the producer's after it.
func (j *journal) pop(lines map[uint32]line, last positions) error {
	j.state.First++
	j.state.Lines, j.state.Placement.Stored = lines, nil
	done := 0
	for done+1 < len(j.segments) && j.segments[done+1].first <= j.state.First {
		done++
	}
	if done == 0 && time.Since(j.written) < stateEvery {
		return nil
	}
	if err := j.save(lines, last); err != nil {
		return err
	}
	for _, s := range j.segments[:done] { // not before the state says that they are sent
		if err := os.Remove(j.path(s.first)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	j.segments = append([]segment(nil), j.segments[done:]...)
	return nil
}

// save writes the state, so that a crash leaves the old one or the new one.
func (j *journal) save(lines map[uint32]line, last positions) error {
	j.state.Lines, j.state.Positions = lines, last
	text, err := json.Marshal(j.state)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(j.dir, "state.new"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), filepath.Join(j.dir, "state")); err != nil {
		return err
	}
	j.written = time.Now()
	return syncDir(j.dir)
}

// syncDir makes the names in a folder durable. Where folders can't be synced, as on Windows, they are so without.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil && !errors.Is(err, errors.ErrUnsupported) && os.PathSeparator == '/' {
		return err
	}
	return nil
}

// newLine is the state of a producer that is new to a partition. Its id is never 0, which means none.
func newLine() line { return line{Producer: rand.Uint64()>>1 + 1, Next: 1} }
