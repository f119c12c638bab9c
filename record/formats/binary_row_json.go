package formats

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/record"
)

// RestoreJSON returns the uncompressed payload of a batch with its binary rows replaced by the JSON records that they stand for. It returns raw itself
// if that has none. The batch must not be in Kafka's format. Errors: Corrupted, and Unsupported for the layout of a later release.
func RestoreJSON(raw []byte) ([]byte, error) {
	if !HasBinaryRows(raw) {
		return raw, nil
	}
	w, err := newJSONRestorer(raw)
	if err != nil {
		return nil, err
	}
	out := BatchBuilder{buf: make([]byte, 0, 2*len(raw))}
	var value []byte
	for it := (Iter{rest: raw[len(w.layout.encoded):], size: len(raw)}); len(it.rest) > 0; {
		if n := BlankSize(it.rest); n > 0 {
			out.buf, it.rest = append(out.buf, it.rest[:n]...), it.rest[n:]
			continue
		}
		before := it.rest
		switch isRow, _ := it.nextRow(); {
		case it.err != nil:
			return nil, it.err
		case !isRow:
			out.buf = append(out.buf, before[:len(before)-len(it.rest)]...)
			continue
		}
		if value, err = w.append(value[:0], it.value); err != nil {
			return nil, err
		}
		if out.Add(nil, false, value); out.Bytes() > MaxUncompressedBytes { // no statement writes such a batch
			return nil, fault.New(fault.Corrupted, "the binary rows of a batch stand for more than %d bytes of JSON", MaxUncompressedBytes)
		}
	}
	return out.buf, nil
}

// jsonRestorer writes the binary rows of one batch as an Encoder writes JSON.
type jsonRestorer struct {
	layout rowLayout
	names  [][]byte
	values []record.Value
}

// newJSONRestorer parses the layout at the beginning of raw.
func newJSONRestorer(raw []byte) (*jsonRestorer, error) {
	body, n := consumeBytes(raw[1:])
	switch {
	case n < 0 || len(body) == 0 || body[0] < layoutVersion:
		return nil, errMalformedRow
	case body[0] > layoutVersion:
		return nil, version.Newer("a batch of binary rows", int(body[0]), layoutVersion)
	}
	w := &jsonRestorer{layout: rowLayout{encoded: raw[:1+n]}}
	for body = body[1:]; len(body) > 0; {
		kind := valueKind(body[0])
		name, n := consumeBytes(body[1:])
		if n < 0 || kind >= valueKinds {
			return nil, errMalformedRow
		}
		w.layout.kinds, w.names, w.values = append(w.layout.kinds, kind), append(w.names, name), append(w.values, record.Value{Type: kindTypes[kind]})
		body = body[1+n:]
	}
	return w, nil
}

func (w *jsonRestorer) append(dst, row []byte) ([]byte, error) {
	if !w.layout.read(row, w.values) {
		return dst, errMalformedRow
	}
	dst = append(dst, '{')
	for k, kind := range w.layout.kinds {
		if k > 0 {
			dst = append(dst, ',')
		}
		dst = append(append(dst, w.names[k]...), ':')
		if v := &w.values[k]; kind == kindJSON && !v.Null {
			dst = append(dst, v.Bytes...)
		} else {
			dst = record.AppendJSONValue(dst, *v)
		}
	}
	return append(dst, '}'), nil
}
