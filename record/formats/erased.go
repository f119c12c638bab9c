package formats

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// An erased record stays in its batch as a blank of the same size, so that the later records keep their offsets and the batch's header stays valid:
//
//	tagBlank, length as a varint, that many zeros
//
// The tag has the field number 0, which protobuf forbids, so no batch of an earlier release has it.
const tagBlank = byte(protowire.BytesType)

// AppendBlank appends a blank of a size, which must be at least 2.
func AppendBlank(dst []byte, size int) []byte {
	width := protowire.SizeVarint(uint64(size - 2))
	length := size - 1 - width
	dst = append(dst, tagBlank)
	for i := range width - 1 { // the varint may have a needless byte, or some sizes would have no encoding
		dst = append(dst, byte(length>>(7*i))|0x80)
	}
	return append(append(dst, byte(length>>(7*(width-1)))), make([]byte, length)...)
}

// BlankSize returns the size of the blank at the beginning of raw, or 0 if there is none.
func BlankSize(raw []byte) int {
	if len(raw) == 0 || raw[0] != tagBlank {
		return 0
	}
	if _, n := protowire.ConsumeBytes(raw[1:]); n > 0 {
		return 1 + n
	}
	return 0
}

// Erase returns a copy of the uncompressed records of a batch, with blanks for those whose offsets are chosen. Errors: Corrupted.
func Erase(raw []byte, base ids.Offset, chosen func(ids.Offset) bool) ([]byte, error) {
	out := bytes.Clone(raw)
	for at, offset := layoutSize(raw), base; at < len(raw); {
		if n := BlankSize(raw[at:]); n > 0 {
			at, offset = at+n, offset+1
			continue
		}
		num, typ, n := protowire.ConsumeField(raw[at:])
		if raw[at] == tagRow && HasBinaryRows(raw) {
			if _, size := consumeBytes(raw[at+1:]); size > 0 {
				num, typ, n = 1, protowire.BytesType, 1+size // it is erased like a record
			}
		}
		if n < 0 {
			return nil, fault.New(fault.Corrupted, "the batch at offset %d has an invalid field at byte %d", base, at)
		}
		if num == 1 && typ == protowire.BytesType {
			if chosen(offset) {
				AppendBlank(out[:at], n)
			}
			offset++
		}
		at += n
	}
	return out, nil
}
