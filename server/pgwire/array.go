package pgwire

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// elementOIDs are the types of elements by those of the arrays that a client may send.
var elementOIDs = func() map[uint32]uint32 {
	out := map[uint32]uint32{ // those of the types that only parameters have
		1005: 21, 1007: 23, 1021: 700, 1028: 26, 1015: 1043, 1014: 1042, 1003: 19, 199: 114, 1002: 18, 1034: 1033,
	}
	for elem, array := range arrayOIDs {
		out[array] = elem
	}
	return out
}()

// decodeBinaryArray reads what appendArray writes. Lower bounds are passed over: all arrays begin at 1.
// The elements must be labeled with the type want, and are decoded as the type as.
func decodeBinaryArray(want, as uint32, b []byte) (record.Value, error) {
	bad := fault.SQL(fault.Invalid, "22P03", "incorrect binary data format of an array")
	elem := typeOf(as)
	v := record.Value{Type: record.ArrayOf(elem)}
	switch {
	case elem == record.Unknown:
		return v, fault.SQL(fault.Unsupported, "0A000", "arrays of type %d in the binary format are not supported; send text", want)
	case len(b) < 12:
		return v, bad
	}
	ndims, got := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[8:])
	if got != want && (elem != record.JSONB || typeOf(got) != elem) {
		return v, fault.SQL(fault.Invalid, "42804", "binary data has array element type %d instead of expected %d", got, want)
	}
	b = b[12:]
	if ndims > record.MaxArrayDims || len(b) < 8*int(ndims) {
		return v, bad
	}
	dims, n := make([]int, ndims), uint64(min(ndims, 1))
	for d := range dims {
		length := binary.BigEndian.Uint32(b)
		b = b[8:]
		if n *= uint64(length); length > record.MaxArray || n > record.MaxArray {
			return v, bad
		}
		dims[d] = int(length)
	}
	if n > uint64(len(b)/4) {
		return v, bad
	}
	elems := record.NewColumn(elem, 0)
	for range n {
		if len(b) < 4 {
			return v, bad
		}
		size := int32(binary.BigEndian.Uint32(b))
		if b = b[4:]; size == -1 {
			elems.AppendNull()
			continue
		}
		if size < 0 || int(size) > len(b) {
			return v, bad
		}
		e, err := decodeBinary(as, b[:size])
		if err != nil {
			return v, err
		}
		e.Type = elem
		elems.AppendValue(e)
		b = b[size:]
	}
	if len(b) > 0 {
		return v, bad
	}
	v.Bytes = record.AppendShaped(nil, dims, &elems)
	return v, nil
}
