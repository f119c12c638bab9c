package series

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/fault"
)

var errDamaged = fault.New(fault.Corrupted, "a series file is damaged")

// input consumes encoded fields. After a failure it is empty, and returns zeros.
type input struct {
	rest []byte
	bad  bool
}

func (in *input) fail() { in.rest, in.bad = nil, true }

func (in *input) err() error {
	if in.bad {
		return errDamaged
	}
	return nil
}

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

// count reads a number from 0 to most.
func (in *input) count(most int) int {
	v := in.uvarint()
	if most < 0 || v > uint64(most) {
		in.fail()
		return 0
	}
	return int(v)
}

func (in *input) bytes() (b []byte) {
	if n := in.uvarint(); n > uint64(len(in.rest)) {
		in.fail()
	} else {
		b, in.rest = in.rest[:n:n], in.rest[n:]
	}
	return b
}

func appendCount(dst []byte, n int) []byte { return binary.AppendUvarint(dst, uint64(n)) }

func appendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(appendCount(dst, len(b)), b...)
}

func zigzag(v int64) uint64 { return uint64(v<<1 ^ v>>63) }

func unzigzag(u uint64) int64 { return int64(u>>1) ^ -int64(u&1) }
