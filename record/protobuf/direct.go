package protobuf

import (
	"math/bits"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/record"
)

// directReader converts the fields of a record in one pass, which is 40 % faster than a scan and a conversion. It applies if each
// column has a singular field of its own, outside a oneof. It gives up on a field that occurs twice, and on any error.
type directReader struct {
	byTag  []uint8 // 1 plus the index of the fieldReader; 0: the field is skipped
	wanted uint64  // a bit for each index
}

// newDirectReader returns nil if the columns need a scan.
func newDirectReader(r *messageReader) *directReader {
	if len(r.fields) > 64 || len(r.layout.oneofs) > 0 || r.layout.sparse != nil {
		return nil
	}
	direct := &directReader{byTag: make([]uint8, len(r.layout.dense)<<3)}
	for i, f := range r.fields {
		if f.form != formConstant {
			tag := protowire.EncodeTag(f.number, f.wire)
			if f.list || f.form == formJSON || direct.byTag[tag] != 0 {
				return nil
			}
			direct.byTag[tag] = uint8(i + 1)
		}
		if f.wanted {
			direct.wanted |= 1 << i
		}
	}
	return direct
}

// readDirect reports whether it has decoded the record.
func (d *Decoder) readDirect(b []byte, out []record.Value) bool {
	byTag, fields, seen := d.direct.byTag, d.root.fields, uint64(0)
	for at := 0; at < len(b); {
		// Most fields have a tag of one byte, and a varint or a length. Reading those here saves a call.
		tag, value := uint64(b[at]), uint64(0)
		if tag < 8 || tag&^(0x78|uint64(protowire.BytesType)) != 0 {
			tag, value, at = readField(b, at)
		} else if value, at = readVarint(b, at+1); tag&7 != 0 && at >= 0 {
			if value > uint64(len(b)-at) {
				return false
			}
			value, at = span(at, at+int(value)), at+int(value)
		}
		if at < 0 {
			return false
		}
		if tag >= uint64(len(byTag)) || byTag[tag] == 0 {
			continue
		}
		i := (byTag[tag] - 1) & 63
		if seen&(1<<i) != 0 {
			return false
		}
		seen |= 1 << i
		f := &fields[i]
		v := &out[f.at]
		var err error
		switch v.Null = false; {
		case f.verbatim == record.BigInt:
			v.Int = int64(value)
		case f.verbatim == record.Text:
			text := bytesAt(b, value)
			if err = record.CheckText(text); f.wanted {
				v.Bytes = text
			}
		case isNumber(f.wire):
			err = d.scalar(f.scalar, value, nil, v)
		case f.form == formTime:
			err = convertTime(f.typ, bytesAt(b, value), v)
		default:
			err = d.readValue(f, 0, bytesAt(b, value), v)
		}
		if err != nil {
			return false
		}
	}
	for absent := d.direct.wanted &^ seen; absent != 0; absent &= absent - 1 {
		f := &fields[bits.TrailingZeros64(absent)]
		out[f.at] = f.absent
	}
	return true
}
