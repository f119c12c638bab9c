package client

import (
	"hash/crc32"
	"sync"
	"time"

	"github.com/millrace/millrace/record/formats"
)

// batch is the records of one partition that travel together. The lane's mutex guards it, but for what prepare makes.
type batch struct {
	records   formats.BatchBuilder // empty once they are compressed
	tags      []uint64             // of the records that have one
	lateTags  []int                // the records of the last tags, from the first one that follows a record without a tag
	callbacks []func(Ack, error)   // one for each record, or none
	count     int                  // records, once sealed
	size      int                  // bytes of them
	memory    int                  // bytes of the budget that it holds

	seq    uint64
	opened time.Time
	sealed time.Time
	sends  int // how often it was given to a stream
	sentAt time.Time

	done  bool  // acknowledged or refused for good; it leaves the queue in its turn
	stale bool  // refused because the stream has another width, so it will never be appended
	ack   Ack   // of its first record
	err   error // refused, or given up

	ready chan struct{} // closed once a compressor has prepared it; nil: whoever sends it does

	preparing   sync.Mutex
	prepared    bool
	failed      error  // why it can't be prepared
	payload     []byte // immutable once prepared: a transport may still hold it
	packed      []byte // memory for a compressed payload
	compression Compression
	rawBytes    int
	crc         uint32 // until the batch is prepared, of the first summed bytes of its records
	summed      int
}

// sumPiece is how many bytes of a batch are added to its checksum at once: they are still in the processor's cache, which the whole batch
// has left by the time when it is sent.
const sumPiece = 16 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sum takes the records into the checksum that haven't been, once there are least bytes of them. It is for batches that travel uncompressed.
func (b *batch) sum(least int) {
	if rest := b.records.Payload()[b.summed:]; len(rest) >= least {
		b.crc = crc32.Update(b.crc, castagnoli, rest)
		b.summed += len(rest)
	}
}

// prepare makes the payload, and gives the records' memory back if that has no part in it. It may be called several times, and by several streams at once, after the batch was
// sealed. scratch is memory of the caller's that he uses again.
func (b *batch) prepare(c Compression, memory *recordMemory, scratch *[]byte) error {
	b.preparing.Lock()
	defer b.preparing.Unlock()
	if b.prepared {
		return b.failed
	}
	b.prepared = true
	raw := b.records.Payload()
	b.payload, b.compression, b.rawBytes = raw, NoCompression, len(raw)
	if c == NoCompression {
		b.sum(0)
		return nil
	}
	out, err := formats.Compress((*scratch)[:0], raw, c)
	if err != nil {
		b.failed = err
		return err
	}
	*scratch = out
	if len(out) < len(raw) { // else the server would decompress for nothing
		b.packed = append(b.packed[:0], out...)
		b.payload, b.compression = b.packed, c
		memory.put(b.records)
		b.records = formats.BatchBuilder{}
	}
	b.crc = formats.Checksum(b.payload)
	return nil
}

// reset empties the batch and keeps its memory, unless a single large record made that much more than a batch has.
func (b *batch) reset(memory *recordMemory) {
	packed := b.packed[:0]
	if b.size > memory.most {
		packed = nil
	}
	memory.put(b.records)
	clear(b.callbacks)
	*b = batch{tags: b.tags[:0], callbacks: b.callbacks[:0], packed: packed}
}
