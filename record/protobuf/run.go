package protobuf

import (
	"slices"

	"github.com/millrace/millrace/record"
)

// Run decodes several messages into columns. It scans each message, and then converts one field of all of them at a time, which avoids most
// calls and branches for each value. The zero value is empty.
type Run struct {
	decoder  *Decoder
	messages [][]byte
	slots    []slot // those of the decoder's layout, for each message
}

// Add adds a message, unless it is malformed or the run has those of another decoder.
func (r *Run) Add(d *Decoder, message []byte) bool {
	if r.decoder != d && len(r.messages) > 0 {
		return false
	}
	width := d.root.layout.slots
	at := len(r.messages) * width
	r.slots = slices.Grow(r.slots[:at], width)
	if d.root.layout.scan(message, r.slots[at:at+width]) != nil {
		return false
	}
	r.decoder, r.messages, r.slots = d, append(r.messages, message), r.slots[:at+width]
	return true
}

// Convert appends the values of each wanted column to cols[At], and empties the run. If it returns false, the columns are incomplete, and
// Decoder.Decode must tell which messages are invalid.
func (r *Run) Convert(cols []record.Column) bool {
	defer r.reset()
	d := r.decoder
	d.left = maxDecodedBytes // for all messages together, so a run accepts none that Decode would reject
	for k := range d.root.fields {
		f := &d.root.fields[k]
		c := &cols[f.at]
		v := record.Value{Type: c.Type}
		for i := r.convertCommon(f, c, 0); i < len(r.messages); i = r.convertCommon(f, c, i+1) {
			d.reset()
			if d.convert(f, r.messages[i], &r.slots[i*d.root.layout.slots+f.slot], &v) != nil {
				return false
			}
			if f.wanted {
				c.AppendValue(v)
			}
		}
	}
	return true
}

func (r *Run) reset() {
	clear(r.messages)
	r.decoder, r.messages = nil, r.messages[:0]
}

// convertCommon converts a field from message i on, as Decoder.convert does. It returns the first message whose value needs that method.
func (r *Run) convertCommon(f *fieldReader, c *record.Column, i int) int {
	d, n := r.decoder, len(r.messages)
	slots, width := r.slots[f.slot:], d.root.layout.slots
	var v record.Value
	switch {
	case f.verbatim == record.BigInt: // it is wanted, because it cannot fail
		for ; i < n && slots[i*width].count > 0; i++ {
			c.AppendInt(int64(slots[i*width].bits))
		}
	case f.verbatim == record.Text:
		for ; i < n && slots[i*width].count > 0; i++ {
			text := bytesAt(r.messages[i], slots[i*width].bits)
			if record.CheckText(text) != nil {
				break
			}
			if f.wanted {
				c.AppendBytes(text)
			}
		}
	case f.list || c.Type.Layout() != record.LayoutInts:
	case f.form == formTime:
		for ; i < n && slots[i*width].count == 1; i++ {
			micros, ok := commonTimestamp(r.messages[i], slots[i*width].bits)
			if !ok {
				break
			}
			if f.wanted {
				c.AppendInt(micros)
			}
		}
	case f.form == formScalar && isNumber(f.wire):
		for ; i < n && slots[i*width].count > 0 && d.scalar(f.scalar, slots[i*width].bits, nil, &v) == nil; i++ {
			if f.wanted {
				c.AppendInt(v.Int)
			}
		}
	}
	return i
}
