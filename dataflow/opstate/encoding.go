package opstate

import "encoding/binary"

// ReadUint reads a uvarint. It returns the remaining bytes, and false if src is malformed.
func ReadUint(src []byte) (uint64, []byte, bool) {
	v, n := binary.Uvarint(src)
	if n <= 0 {
		return 0, nil, false
	}
	return v, src[n:], true
}

// Reader reads varints and sized bytes. After a failure it returns zero values.
type Reader struct {
	src    []byte
	failed bool
}

// Rest returns the unread bytes.
func (r *Reader) Rest() []byte { return r.src }

// Failed reports whether any read has failed.
func (r *Reader) Failed() bool { return r.failed }

// NewReader returns a Reader of src.
func NewReader(src []byte) Reader { return Reader{src: src} }

// Int reads a varint.
func (r *Reader) Int() int64 {
	v, rest, ok := ReadInt(r.src)
	r.src, r.failed = rest, r.failed || !ok
	return v
}

// Below reads a number that must be in [0, limit).
func (r *Reader) Below(limit int) int {
	v := r.Int()
	if v < 0 || v >= int64(limit) {
		r.src, r.failed = nil, true
		return 0
	}
	return int(v)
}

// Bytes reads a length-prefixed byte string.
func (r *Reader) Bytes() []byte {
	v, rest, ok := ReadBytes(r.src)
	r.src, r.failed = rest, r.failed || !ok
	return v
}

// ReadInt reads a varint. It returns the remaining bytes, and false if src is malformed.
func ReadInt(src []byte) (int64, []byte, bool) {
	v, n := binary.Varint(src)
	if n <= 0 {
		return 0, nil, false
	}
	return v, src[n:], true
}

// ReadBytes reads a length-prefixed byte string, which refers to src.
func ReadBytes(src []byte) (v, rest []byte, ok bool) {
	n, size := binary.Uvarint(src)
	if size <= 0 || n > uint64(len(src)-size) {
		return nil, nil, false
	}
	return src[size : size+int(n)], src[size+int(n):], true
}

// AppendBytes appends v after its length as a uvarint.
func AppendBytes(dst, v []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(v))), v...)
}

// LoadInts reads an entry of varints. It leaves the values unchanged if there is no such entry.
func LoadInts(st State, key []byte, values ...*int64) (found bool, err error) {
	src, found, err := st.Get(key)
	if err != nil || !found {
		return false, err
	}
	for _, v := range values {
		var ok bool
		if *v, src, ok = ReadInt(src); !ok {
			return false, Corrupted("an entry of operator %d cannot be decoded", key[0])
		}
	}
	return true, nil
}

// StoreInts writes an entry of varints.
func StoreInts(st State, key []byte, values ...int64) error {
	var entry []byte
	for _, v := range values {
		entry = binary.AppendVarint(entry, v)
	}
	return st.Set(key, entry)
}
