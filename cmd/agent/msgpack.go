package agent

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/millrace/millrace/record"
)

const (
	// maxNesting bounds how deep values of MessagePack lie in each other.
	maxNesting = 64
	// maxMembers bounds those of an event.
	maxMembers = 10_000
)

// unpacker reads MessagePack from somebody who may send anything. What a length says takes memory only as the bytes come.
type unpacker struct {
	*msgp.Reader
	scratch []byte
	cut     int // the number of texts that were too long
}

func newUnpacker(r io.Reader) *unpacker { return &unpacker{Reader: msgp.NewReaderSize(r, 32<<10)} }

// text reads a text, of which it keeps as much as a record may have. It is valid until the next one.
func (u *unpacker) text() ([]byte, error) {
	size, err := u.size()
	if err != nil {
		return nil, err
	}
	u.scratch = u.scratch[:0]
	for kept := min(size, maxRecord); len(u.scratch) < kept; {
		from := len(u.scratch)
		u.scratch = append(u.scratch, make([]byte, min(kept-from, 64<<10))...)
		if _, err := u.ReadFull(u.scratch[from:]); err != nil {
			return nil, err
		}
	}
	if size > maxRecord {
		u.cut++
		_, err = io.CopyN(io.Discard, u.R, int64(size-maxRecord))
	}
	return u.scratch, err
}

// size reads the head of a text or of bytes, which many write for one another.
func (u *unpacker) size() (int, error) {
	typ, err := u.NextType()
	if err != nil {
		return 0, err
	}
	read := u.ReadStringHeader
	if typ == msgp.BinType {
		read = u.ReadBytesHeader
	}
	size, err := read()
	return int(size), err
}

// members reads a map.
func (u *unpacker) members() ([]member, error) {
	n, err := u.ReadMapHeader()
	if err != nil {
		return nil, err
	}
	if n > maxMembers {
		return nil, fmt.Errorf("an event has %d members, but the limit is %d", n, maxMembers)
	}
	out := make([]member, 0, min(n, 64))
	for range n {
		name, err := u.name()
		if err != nil {
			return nil, err
		}
		value, err := u.appendValue(nil, 0)
		if err != nil {
			return nil, err
		}
		out = append(out, member{name, value})
	}
	return out, nil
}

// name reads the name of a member, which may be a number.
func (u *unpacker) name() (string, error) {
	if typ, err := u.NextType(); err != nil || typ == msgp.StrType || typ == msgp.BinType {
		if err != nil {
			return "", err
		}
		text, err := u.text()
		return string(bytes.ToValidUTF8(text, []byte("\ufffd"))), err
	}
	value, err := u.appendValue(nil, 0)
	return plainValue(value), err
}

// appendValue reads a value of any kind, and appends it as JSON.
func (u *unpacker) appendValue(dst []byte, depth int) ([]byte, error) {
	if depth > maxNesting {
		return nil, fmt.Errorf("nesting exceeds %d levels", maxNesting)
	}
	typ, err := u.NextType()
	if err != nil {
		return nil, err
	}
	switch typ {
	case msgp.NilType:
		return append(dst, "null"...), u.ReadNil()
	case msgp.BoolType:
		v, err := u.ReadBool()
		return strconv.AppendBool(dst, v), err
	case msgp.IntType:
		v, err := u.ReadInt64()
		return strconv.AppendInt(dst, v, 10), err
	case msgp.UintType:
		v, err := u.ReadUint64()
		return strconv.AppendUint(dst, v, 10), err
	case msgp.Float32Type, msgp.Float64Type:
		v, err := u.float(typ)
		return record.AppendJSONValue(dst, record.Value{Type: record.Double, Float: v}), err
	case msgp.StrType, msgp.BinType:
		text, err := u.text()
		return record.AppendJSONValue(dst, textValue(string(bytes.ToValidUTF8(text, []byte("\ufffd"))))), err
	case msgp.ArrayType, msgp.MapType:
		return u.appendAll(dst, typ, depth+1)
	}
	at, data, err := u.extension()
	if err != nil {
		return nil, err
	}
	if at.IsZero() {
		return append(base64.StdEncoding.AppendEncode(append(dst, '"'), data), '"'), nil
	}
	return record.AppendJSONValue(dst, record.Value{Type: record.TimestampTZ, Int: at.UnixMicro()}), nil
}

// float reads a number of either size. ReadFloat64 takes both, but waits for the bytes of the larger one.
func (u *unpacker) float(typ msgp.Type) (float64, error) {
	if typ == msgp.Float32Type {
		v, err := u.ReadFloat32()
		return float64(v), err
	}
	return u.ReadFloat64()
}

// appendAll reads an array or a map.
func (u *unpacker) appendAll(dst []byte, typ msgp.Type, depth int) ([]byte, error) {
	read, brackets := u.ReadArrayHeader, "[]"
	if typ == msgp.MapType {
		read, brackets = u.ReadMapHeader, "{}"
	}
	n, err := read()
	dst = append(dst, brackets[0])
	for i := range n {
		if i > 0 {
			dst = append(dst, ',')
		}
		if typ == msgp.MapType {
			name, err := u.name()
			if err != nil {
				return nil, err
			}
			dst = append(record.AppendJSONValue(dst, textValue(name)), ':')
		}
		if dst, err = u.appendValue(dst, depth); err != nil {
			return nil, err
		}
		if len(dst) > 2*maxEvent {
			return nil, fmt.Errorf("a value exceeds %d MiB", 2*maxEvent>>20)
		}
	}
	return append(dst, brackets[1]), err
}

// eventTime is the extension in which Fluentd has times: seconds and nanoseconds, 4 bytes each.
const eventTime = 0

// extension reads a value of a type of somebody's own, and the time that it means, if it does.
func (u *unpacker) extension() (at time.Time, data []byte, err error) {
	u.SetMaxElements(maxRecord)
	defer u.SetMaxElements(0)
	typ, data, err := u.ReadExtensionRaw()
	switch {
	case err != nil:
		return time.Time{}, nil, err
	case typ == eventTime && len(data) == 8:
		return time.Unix(int64(binary.BigEndian.Uint32(data)), int64(binary.BigEndian.Uint32(data[4:]))), data, nil
	case typ == msgp.MsgTimeExtension && len(data) == 4:
		return time.Unix(int64(binary.BigEndian.Uint32(data)), 0), data, nil
	case typ == msgp.MsgTimeExtension && len(data) == 8:
		bits := binary.BigEndian.Uint64(data)
		return time.Unix(int64(bits&(1<<34-1)), int64(bits>>34)), data, nil
	case typ == msgp.MsgTimeExtension && len(data) == 12:
		return time.Unix(int64(binary.BigEndian.Uint64(data[4:])), int64(binary.BigEndian.Uint32(data))), data, nil
	}
	return time.Time{}, data, nil
}

// time reads the time of an event: seconds since 1970, or a value that says them with their fraction. Zero: it has none.
func (u *unpacker) time() (time.Time, error) {
	typ, err := u.NextType()
	if err != nil {
		return time.Time{}, err
	}
	switch typ {
	case msgp.NilType:
		return time.Time{}, u.ReadNil()
	case msgp.IntType, msgp.UintType:
		seconds, err := u.ReadInt64()
		if seconds == 0 {
			return time.Time{}, err
		}
		return time.Unix(seconds, 0), err
	case msgp.Float32Type, msgp.Float64Type:
		seconds, err := u.float(typ)
		return time.UnixMicro(int64(seconds * 1e6)), err
	}
	at, _, err := u.extension()
	return at, err
}
