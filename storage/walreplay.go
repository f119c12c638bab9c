package storage

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
)

// walScan finds the records of a WAL, and the places at which records are missing.
type walScan struct {
	number uint32

	records   [][]byte
	gaps      []walGap
	corrected []int64 // offsets of chunks
	durable   int64   // the WAL is known to have been synced up to here
	trailer   bool

	end     int64 // of the last record
	next    pebble.SeqNum
	partial []byte   // the first parts of a record
	began   int64    // the offset of that record
	broken  bool     // something after end is invalid
	synced  int64    // the highest value in a chunk
	rises   [2]int64 // the offsets of the chunks that precede the last two rises of synced
	last    int64    // the offset of the last valid chunk
}

// walGap is a place at which a WAL lacks at least one record.
type walGap struct {
	offset  int64
	records int // before it
}

func (w *walScan) scan(f vfs.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	buf := make([]byte, walBlock)
	for offset := int64(0); offset < info.Size() && !w.trailer; offset += walBlock {
		block := buf[:min(walBlock, info.Size()-offset)]
		skipped, err := readAround(f, block, offset)
		if err != nil {
			return err
		}
		w.scanBlock(block, offset, skipped)
	}
	return nil
}

// scanBlock scans a block, in which the pages at some positions were unreadable.
func (w *walScan) scanBlock(block []byte, offset int64, skipped []int) {
	for at, inStep := 0, !w.broken; at < len(block); {
		c, ok := parseChunk(block[at:], w.number)
		if !ok && inStep {
			if w.trailer = !w.broken && w.partial == nil && isTrailer(block[at:], w.number); w.trailer {
				return
			}
			// A crash does not make a page unreadable, so one that interrupts the chunks is a hole. One after their end has no data.
			next, _ := parseChunkHeader(block[at:], w.number)
			if slices.ContainsFunc(skipped, func(page int) bool { return page < at+max(next.size(), shortHeader) && at < page+pageBytes }) {
				w.durable = max(w.durable, offset+walBlock)
			} else if c, ok = correctChunk(block[at:], w.number); ok {
				w.corrected = append(w.corrected, offset+int64(at))
			}
		}
		if inStep = ok; !ok {
			w.broken, w.partial = true, nil
			at = w.nextCandidate(block, at+1)
			continue
		}
		w.noteSynced(c.synced, offset+int64(at))
		if at += c.size(); walBlock-at < c.header {
			at = walBlock
		}
		w.add(c, offset+int64(at))
	}
}

// nextCandidate returns the first position, from at on, at which a chunk may begin.
func (w *walScan) nextCandidate(block []byte, at int) int {
	n := w.number
	if i := bytes.Index(block[min(at+7, len(block)):], []byte{byte(n), byte(n >> 8), byte(n >> 16), byte(n >> 24)}); i >= 0 {
		return at + i
	}
	return len(block)
}

// noteSynced derives the durable size from the chunks. Their own figure omits whole blocks. But if it rises twice after a chunk was written, the
// second fsync began after that chunk.
func (w *walScan) noteSynced(synced, offset int64) {
	if synced > w.synced {
		w.synced, w.rises = synced, [2]int64{w.rises[1], w.last}
		w.durable = max(w.durable, synced, w.rises[0])
	}
	w.last = offset
}

func (w *walScan) add(c walChunk, end int64) {
	if c.first == (w.partial != nil) {
		w.broken = true
	}
	if c.first {
		w.partial, w.began = []byte{}, w.last
	}
	if w.partial == nil {
		return
	}
	if w.partial = append(w.partial, c.payload...); !c.last {
		return
	}
	batch := w.partial
	w.partial = nil
	header, ok := batchrepr.ReadHeader(batch)
	if !ok || header.SeqNum < w.next { // a misplaced block
		w.broken = true
		return
	}
	if n := len(w.corrected); n > 0 && w.corrected[n-1] >= w.began && !hasDigest(batch) {
		// An earlier release wrote no digest. A crash hardly ever resembles one wrong bit, so this is a hole even at the end of the WAL.
		w.broken, w.durable = true, max(w.durable, end)
		return
	}
	if w.broken || w.next > 0 && header.SeqNum > w.next {
		w.gaps = append(w.gaps, walGap{w.end, len(w.records)})
	}
	w.records, w.end, w.next, w.broken = append(w.records, batch), end, header.SeqNum+pebble.SeqNum(header.Count), false
}

// result returns the records to replay, and the gaps in the part that was durable. The first other gap is the torn end of a write that was never
// acknowledged, and ends the WAL. closed means that the whole WAL was durable.
func (w *walScan) result(closed bool) (records [][]byte, holes []walGap) {
	gaps := w.gaps
	if !w.trailer || w.durable > w.end+shortHeader {
		gaps = append(gaps, walGap{w.end, len(w.records)})
	}
	for i, gap := range gaps {
		if !closed && w.durable <= gap.offset+shortHeader { // a trailer holds no data
			return w.records[:gap.records], gaps[:i]
		}
	}
	return w.records, gaps
}

// replayWAL opens a WAL for Pebble's recovery, as a file in memory that has only verified records. Pebble itself would treat most damage as the
// WAL's end.
func (d *disk) replayWAL(name string) (vfs.File, error) {
	records, err := d.readWAL(name)
	if d.skipHoles && fault.HasReason(err, ReasonCorrupted) {
		d.holes = append(d.holes, damage.Loss{Location: d.redundant.location(name), Detail: err.Error()})
		d.redundant.report(name, damage.Removed, err)
		// The mark must be durable before Pebble removes the WAL.
		err = cmp.Or(writeFile(d.redundant, d.PathJoin(d.dir, incompleteFile), nil), syncDir(d.fs, d.dir))
	}
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	writer := record.NewWriter(&out)
	for i := range records {
		if _, err := writer.WriteRecord(records[i]); err != nil {
			return nil, err
		}
		records[i] = nil
	}
	if err := writer.Close(); err != nil {
		return nil, err
	}
	return vfs.NewMemFile(out.Bytes()), nil
}

// incompleteFile marks a store that is Incomplete.
const incompleteFile = "INCOMPLETE"

// Incomplete reports whether the store has skipped a hole in a WAL, and MarkConsistent has not been called since.
func (s *Store) Incomplete() bool {
	_, err := s.disk.Stat(s.disk.PathJoin(s.dir, incompleteFile))
	return !oserror.IsNotExist(err)
}

// MarkConsistent records that the owners of an Incomplete store's data have accounted for the missing writes.
func (s *Store) MarkConsistent() error {
	if err := s.Flush(); err != nil {
		return err
	}
	return s.disk.do(func() error {
		return cmp.Or(s.disk.fs.Remove(s.disk.PathJoin(s.dir, incompleteFile)), syncDir(s.disk.fs, s.dir))
	})
}

func walNumber(base string) uint64 {
	number, _ := strconv.ParseUint(strings.TrimSuffix(base, ".log"), 10, 64)
	return number
}

// readWAL returns a WAL's records. If acknowledged ones are missing, it returns the others and Corrupted.
func (d *disk) readWAL(name string) ([][]byte, error) {
	f, err := d.fs.Open(name)
	if oserror.IsNotExist(err) {
		return nil, corrupted("the write-ahead log %s is missing, so acknowledged writes may be lost", name)
	}
	if err != nil {
		return nil, err
	}
	base := d.PathBase(name)
	w := walScan{number: uint32(walNumber(base)), durable: d.redundant.durableSize(name) - d.headerSize()}
	if err := cmp.Or(w.scan(f), f.Close()); err != nil {
		return nil, err
	}
	// Pebble closes a WAL before it creates the next.
	records, holes := w.result(d.journals.closed == base || d.journals.newest > walNumber(base))
	if len(holes) > 0 {
		return records, corrupted("the write-ahead log %s is damaged at offset %d, so acknowledged writes are missing", name, holes[0].offset)
	}
	if len(w.corrected) > 0 {
		d.redundant.report(name, damage.Repaired, corrupted("the write-ahead log %s has a flipped bit in the record at offset %d", name, w.corrected[0]))
	}
	return records, nil
}
