package logformat

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// EndedTransaction is stored for each transaction that has records in a log, until its marker is removed.
type EndedTransaction struct {
	Producer uint64
	First    ids.Offset // of its first batch
	Stable   ids.Offset // the last stable offset after the marker
	Commits  bool
}

const endedLen = 2 + 3*8

// Append appends the stored form to dst.
func (t *EndedTransaction) Append(dst []byte) []byte {
	dst = append(dst, Version, 0)
	if t.Commits {
		dst[len(dst)-1] = 1
	}
	for _, v := range [...]uint64{t.Producer, uint64(t.First), uint64(t.Stable)} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	return dst
}

// Decode is the inverse of Append. Errors: Corrupted.
func (t *EndedTransaction) Decode(src []byte) error {
	if len(src) != endedLen || src[0] != Version || src[1] > 1 {
		return fault.New(fault.Corrupted, "transaction state of %d bytes is invalid", len(src))
	}
	u := func(i int) uint64 { return binary.LittleEndian.Uint64(src[2+8*i:]) }
	*t = EndedTransaction{u(0), ids.Offset(u(1)), ids.Offset(u(2)), src[1] == 1}
	return nil
}
