package columnar

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/fault"
)

// errDamaged is the error for a file that fails a checksum or cannot be decoded.
var errDamaged = fault.New(fault.Corrupted, "a column file is damaged")

// input consumes encoded bytes. After a failure it returns zeros, so callers check bad only before they rely on a value.
type input struct {
	rest []byte
	bad  bool
}

func (in *input) fail() { in.rest, in.bad = nil, true }

func (in *input) uvarint() uint64 {
	v, n := binary.Uvarint(in.rest)
	if n <= 0 {
		in.fail()
		return 0
	}
	in.rest = in.rest[n:]
	return v
}

func (in *input) varint() int64 { return unzigzag(in.uvarint()) }

// count reads a number from 0 to limit.
func (in *input) count(limit int) int {
	v := in.uvarint()
	if v > uint64(limit) {
		in.fail()
		return 0
	}
	return int(v)
}

// bytes reads a length and that many bytes.
func (in *input) bytes() []byte {
	n := in.uvarint()
	if n > uint64(len(in.rest)) {
		in.fail()
		return nil
	}
	out := in.rest[:n:n]
	in.rest = in.rest[n:]
	return out
}

// end returns an error unless all input was consumed without a failure.
func (in *input) end() error {
	if in.bad || len(in.rest) > 0 {
		return errDamaged
	}
	return nil
}

func appendCount(dst []byte, n int) []byte { return binary.AppendUvarint(dst, uint64(n)) }

func appendBytes(dst, b []byte) []byte { return append(appendCount(dst, len(b)), b...) }

func zigzag(v int64) uint64 { return uint64(v<<1) ^ uint64(v>>63) }

func unzigzag(u uint64) int64 { return int64(u>>1) ^ -int64(u&1) }
