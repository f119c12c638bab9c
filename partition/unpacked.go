package partition

import (
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record/formats"
)

// Unpacked has the uncompressed batches of one column file, so that each is read and decompressed once, for its rows and for its records.
type Unpacked struct {
	raw, scratch []byte
	batches      map[ids.Offset]unpackedBatch
}

type unpackedBatch struct {
	raw    []byte
	stored uint32 // the checksum of the payload that it came from
	codec  recordbatch.Codec
}

var unpackeds = sync.Pool{New: func() any { return &Unpacked{batches: map[ids.Offset]unpackedBatch{}} }}

// NewUnpacked returns an empty one. The caller must call Close.
func NewUnpacked() *Unpacked { return unpackeds.Get().(*Unpacked) }

// Close invalidates all payloads.
func (u *Unpacked) Close() {
	clear(u.batches)
	u.raw = u.raw[:0]
	unpackeds.Put(u)
}

// Add returns the uncompressed payload of a batch, and keeps it. Errors: Corrupted, Unsupported.
func (u *Unpacked) Add(b *logformat.Batch) ([]byte, error) {
	raw, err := u.uncompress(b)
	if err == nil {
		u.raw, u.batches[b.BaseOffset] = u.raw[:len(u.raw)+len(raw)], unpackedBatch{raw, b.CRC, codecOf(b)}
	}
	return raw, err
}

// uncompress is Add, but the payload is valid only until the next call.
func (u *Unpacked) uncompress(b *logformat.Batch) (all []byte, err error) {
	if b.Kafka {
		all, err = recordbatch.AppendUncompressed(u.raw, b.Payload, &u.scratch)
	} else {
		all, err = formats.Decompress(u.raw, b.Payload, b.Compression, int(b.UncompressedBytes))
	}
	if err != nil {
		return nil, err
	}
	u.raw = all[:len(u.raw)]
	return all[len(u.raw):len(all):len(all)], nil
}

// find returns a stored batch, if that has been added.
func (u *Unpacked) find(head *logformat.Header) (b unpackedBatch, found bool) {
	b, found = u.batches[head.Base]
	return b, found && head.Form == logformat.Original && b.stored == head.PayloadCRC
}

// codecOf returns the codec of a Kafka batch that is not sealed, and None for any other.
func codecOf(b *logformat.Batch) recordbatch.Codec {
	if !b.Kafka {
		return recordbatch.None
	}
	head, _ := recordbatch.ParseHead(b.Payload) // uncompress has the same error
	return head.Codec()
}
