package logformat

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// Mask is the records that one erasure hides in a log. See internalv1.ErasedRecords.
type Mask struct {
	Offsets   offsets.Set
	Index     uint64
	Through   ids.Tick
	FirstView ids.StreamID
}

// Masks is the masks of one log in one partition, by Index. It is immutable.
type Masks []Mask

// Index returns that of the last mask, or 0.
func (ms Masks) Index() uint64 {
	if len(ms) == 0 {
		return 0
	}
	return ms[len(ms)-1].Index
}

// UpTo returns the masks up to an index.
func (ms Masks) UpTo(index uint64) Masks {
	return ms[:sort.Search(len(ms), func(i int) bool { return ms[i].Index > index })]
}

// For returns the masks that apply to a view. A view that is older than an erasure must find the same records whenever it replays them.
func (ms Masks) For(view ids.StreamID) Masks {
	return ms[:sort.Search(len(ms), func(i int) bool { return ms[i].FirstView > view })]
}

// Of returns the masks that hide records of a batch.
func (ms Masks) Of(h *Header) (out Masks) {
	for _, m := range ms {
		if h.Tick <= m.Through && !h.Flags.Has(FlagControl) && m.Offsets.Intersects(h.Base, h.End()) {
			out = append(out, m)
		}
	}
	return out
}

func (ms Masks) hides(o ids.Offset) bool {
	return slices.ContainsFunc(ms, func(m Mask) bool { return m.Offsets.Has(o) })
}

// Hide gives a batch a new payload without the hidden records. ms must be the result of Of. Errors: those of Batch.Raw.
func (ms Masks) Hide(b *Batch) error { return b.hide(ms.hides) }

// HideOthers is Hide for the records that ms does not hide.
func (ms Masks) HideOthers(b *Batch) error {
	return b.hide(func(o ids.Offset) bool { return !ms.hides(o) })
}

// HideBelow is Masks.Hide for the records below the start of the log. Kafka's DeleteRecords can move that into a batch, which stays whole on disk.
func (b *Batch) HideBelow(start ids.Offset) error {
	if b.BaseOffset >= start {
		return nil
	}
	b.Trimmed = start - b.BaseOffset
	return b.hide(func(o ids.Offset) bool { return o < start })
}

// HideFrom hides the records that HideBelow keeps.
func (b *Batch) HideFrom(start ids.Offset) error {
	return b.hide(func(o ids.Offset) bool { return o >= start })
}

func (b *Batch) hide(hidden func(ids.Offset) bool) error {
	raw, err := b.Decompressed(nil) // the result must keep the size in the header
	switch {
	case err != nil:
	case b.Kafka:
		raw, err = recordbatch.Without(raw, func(delta int32) bool { return hidden(b.BaseOffset + ids.Offset(delta)) })
	default:
		raw, err = formats.Erase(raw, b.BaseOffset, hidden)
	}
	b.Payload, b.CRC, b.Compression, b.Codec, b.Rebuild = raw, formats.Checksum(raw), millracev1.Compression_COMPRESSION_NONE, recordbatch.None, nil
	return err
}

// Erase returns the stored payload of an unsealed batch without the hidden records, in the form that it sets in the header.
func (ms Masks) Erase(h *Header, payload []byte) (_ []byte, err error) {
	if ms = ms.Of(h); len(ms) == 0 {
		return payload, nil
	}
	var b Batch
	h.FillBatch(&b, payload)
	if err = ms.Hide(&b); err == nil && !h.Kafka {
		b.Payload, err = formats.Compress(nil, b.Payload, h.Compression)
	}
	return h.Rewrite(b.Payload), err
}

// Rewrite returns the stored payload for other bytes than the batch was appended with, in the form that it sets in the header.
func (h *Header) Rewrite(body []byte) []byte {
	h.Form = Recompressed
	payload := binary.LittleEndian.AppendUint32(make([]byte, 0, recompressedLen+len(body)), uint32(len(body)))
	return append(binary.LittleEndian.AppendUint32(payload, crc32.Checksum(body, castagnoli)), body...)
}
