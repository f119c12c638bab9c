package httpingest

import "google.golang.org/protobuf/encoding/protowire"

// fields calls f for each field of a message with its number: bytes of those that have a length, else bits.
func fields(message []byte, f func(number protowire.Number, bytes []byte, bits uint64) error) error {
	for len(message) > 0 {
		// Most fields have a small number and a short length.
		if tag := message[0]; tag&0x87 == byte(protowire.BytesType) && tag >= 8 && len(message) > 1 && int(message[1]) <= min(127, len(message)-2) {
			end := 2 + int(message[1])
			if err := f(protowire.Number(tag>>3), message[2:end], 0); err != nil {
				return err
			}
			message = message[end:]
			continue
		}
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return protowire.ParseError(n)
		}
		message = message[n:]
		var bytes []byte
		var bits uint64
		switch kind {
		case protowire.BytesType:
			bytes, n = protowire.ConsumeBytes(message)
		case protowire.VarintType:
			bits, n = protowire.ConsumeVarint(message)
		case protowire.Fixed64Type:
			bits, n = protowire.ConsumeFixed64(message)
		default:
			n = protowire.ConsumeFieldValue(number, kind, message)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		message = message[n:]
		if err := f(number, bytes, bits); err != nil {
			return err
		}
	}
	return nil
}

// numbers stores the numeric fields of a message by their numbers, as far as out reaches.
func numbers(message []byte, out []uint64) error {
	return fields(message, func(number protowire.Number, _ []byte, bits uint64) error {
		if int(number) < len(out) {
			out[number] = bits
		}
		return nil
	})
}

// repeated calls f for the varints of a field, which are either packed in its bytes, or a single one.
func repeated(packed []byte, single uint64, f func(uint64)) error {
	if packed == nil {
		f(single)
	}
	for len(packed) > 0 {
		v, n := protowire.ConsumeVarint(packed)
		if n < 0 {
			return protowire.ParseError(n)
		}
		f(v)
		packed = packed[n:]
	}
	return nil
}
