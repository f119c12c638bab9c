package pebblefile

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/diskio"
)

// WAL is the content of a write-ahead log.
type WAL struct {
	Records   [][]byte // the verified batches, including those after a hole
	Holes     []int64  // the offsets at which records are missing that were durable
	Corrected []int64  // the offsets of the chunks in which a flipped bit was corrected
}

// ReadWAL reads the WAL with a name from f. The caller knows that its first durable bytes were synced or, if it was closed, all of them. Invalid data
// that is not known to have been synced is a torn write, and ends the WAL.
func ReadWAL(f vfs.File, name string, durable int64, closed bool) (WAL, error) {
	w := walScan{number: uint32(Number(name)), durable: durable}
	if err := w.scan(f); err != nil {
		return WAL{}, err
	}
	records, holes := w.result(closed)
	out := WAL{Records: records, Corrected: w.corrected}
	for _, hole := range holes {
		out.Holes = append(out.Holes, hole.offset)
	}
	return out, nil
}

// EncodeWAL returns a file in memory that Pebble replays as a WAL of any number. It clears records as it proceeds, to release their memory.
func EncodeWAL(records [][]byte) (vfs.File, error) {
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

// walScan finds the records of a WAL, and the places at which records are missing.
type walScan struct {
	number uint32

	records   [][]byte
	gaps      []walGap
	corrected []int64 // offsets of chunks
	durable   int64   // the WAL is known to have been synced up to here
	trailer   bool

	end     int64 // of the last record
	intact  int64 // the end of the valid chunks that directly follow it, or end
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
	intact  int64 // the end of the first record's valid chunks, or offset
	records int   // before it
}

func (w *walScan) scan(f vfs.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	buf := make([]byte, walBlock)
	for offset := int64(0); offset < info.Size() && !w.trailer; offset += walBlock {
		block := buf[:min(walBlock, info.Size()-offset)]
		skipped, err := diskio.ReadAround(f, block, offset)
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
			if slices.ContainsFunc(skipped, func(page int) bool { return page < at+max(next.size(), shortHeader) && at < page+diskio.PageBytes }) {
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
		if !w.broken {
			w.intact = end
		}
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
		w.gaps = append(w.gaps, walGap{w.end, w.intact, len(w.records)})
	}
	w.records, w.end, w.intact, w.next, w.broken = append(w.records, batch), end, end, header.SeqNum+pebble.SeqNum(header.Count), false
}

// result returns the records to replay, and the gaps in the part that was durable. The first other gap is the torn end of a write that was never
// acknowledged, and ends the WAL. closed means that the whole WAL was durable.
func (w *walScan) result(closed bool) (records [][]byte, holes []walGap) {
	gaps := w.gaps
	if !w.trailer || w.durable > w.end+shortHeader {
		gaps = append(gaps, walGap{w.end, w.intact, len(w.records)})
	}
	for i, gap := range gaps {
		// The fsync for one record can include the first chunks of the next, so these prove nothing about its rest. A trailer holds no data.
		if !closed && w.durable <= gap.intact+shortHeader {
			return w.records[:gap.records], gaps[:i]
		}
	}
	return w.records, gaps
}
