package files

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"

	"github.com/parquet-go/parquet-go"
)

// integerOf returns an INT32 or INT64 value. Older files keep INT32 after their column was promoted.
func integerOf(v parquet.Value) int64 {
	if v.Kind() == parquet.Int32 {
		return int64(v.Int32())
	}
	return v.Int64()
}

// appendBinary appends Iceberg's single-value serialization of v, which is not NULL. It is the same for all physical types of a column.
func appendBinary(dst []byte, kind shapeKind, v parquet.Value) []byte {
	switch kind {
	case kindLong:
		return binary.LittleEndian.AppendUint64(dst, uint64(integerOf(v)))
	case kindDecimal:
		var b []byte
		if v.Kind() == parquet.Int32 || v.Kind() == parquet.Int64 {
			b = binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(integerOf(v)))
		} else {
			b = v.ByteArray()
		}
		for len(b) > 1 && b[0] == signByte(b[1:]) {
			b = b[1:]
		}
		return append(dst, b...)
	}
	return v.AppendBytes(dst)
}

// signByte returns the byte that extends a big-endian number in two's complement.
func signByte(b []byte) byte {
	if len(b) == 0 {
		return 0
	}
	return byte(int8(b[0]) >> 7)
}

func signExtend(b []byte, size int) []byte {
	if len(b) >= size {
		return b
	}
	return append(bytes.Repeat([]byte{signByte(b)}, size-len(b)), b...)
}

func littleEndian(b []byte) int64 {
	var padded [8]byte
	shift := 64 - 8*copy(padded[:], b)
	return int64(binary.LittleEndian.Uint64(padded[:])) << shift >> shift
}

// compareBinary orders serialized values of any kind but kindDouble.
func compareBinary(kind shapeKind, a, b []byte) int {
	switch kind {
	case kindInt, kindLong, kindDate, kindTime:
		return cmp.Compare(littleEndian(a), littleEndian(b))
	case kindDecimal:
		return cmp.Or(cmp.Compare(signByte(b), signByte(a)), bytes.Compare(signExtend(a, len(b)), signExtend(b, len(a))))
	}
	return bytes.Compare(a, b)
}

// valueRange tracks the least and the greatest of a column's values, serialized.
type valueRange struct {
	kind          shapeKind
	values, nulls int64
	lower, upper  []byte // valid if values > 0
	buf           []byte
}

func (r *valueRange) add(v parquet.Value) {
	if v.IsNull() {
		r.nulls++
		return
	}
	r.buf = appendBinary(r.buf[:0], r.kind, v)
	if r.values == 0 || compareBinary(r.kind, r.buf, r.lower) < 0 {
		r.lower = append(r.lower[:0], r.buf...)
	}
	if r.values == 0 || compareBinary(r.kind, r.buf, r.upper) > 0 {
		r.upper = append(r.upper[:0], r.buf...)
	}
	r.values++
}

// excludes reports whether a file with the given bounds has none of the values. An empty bound is unknown.
func (r *valueRange) excludes(lower, upper []byte) bool {
	return r.nulls == 0 && (len(lower) > 0 && compareBinary(r.kind, r.upper, lower) < 0 || len(upper) > 0 && compareBinary(r.kind, r.lower, upper) > 0)
}

// digest identifies a key. It is a truncated SHA-256, because a collision would delete another row.
type digest [16]byte

// digestOfKey hashes the values of the key's columns. NULL equals NULL.
func digestOfKey(key []*shape, values parquet.Row) digest {
	buf := make([]byte, 0, 128)
	for i, v := range values {
		if v.IsNull() {
			buf = append(buf, 0)
			continue
		}
		start := len(buf)
		buf = appendBinary(buf, key[i].kind, v)
		buf = append(binary.LittleEndian.AppendUint32(buf, uint32(len(buf)-start)), 1)
	}
	sum := sha256.Sum256(buf)
	return digest(sum[:len(digest{})])
}
