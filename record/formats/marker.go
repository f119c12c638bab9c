package formats

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace/millrace/internal/ids"
)

// markerPrefix begins the record of WatermarkMarker. No record of a text format can begin with it.
const markerPrefix = "\x00\xffevent time "

// WatermarkMarker returns a record that has no row, but counts as an event at a time, in microseconds since the epoch. It must be alone in its
// batch, and its stream must have WatermarkMarkers.
func WatermarkMarker(at int64) []byte { return binary.AppendVarint([]byte(markerPrefix), at) }

// readMarker reports whether a batch is a marker, and then notes its event time.
func (d *Decoder) readMarker(raw []byte, tick ids.Tick) bool {
	it := NewIter(raw)
	if !it.Next() {
		return false
	}
	rest, ok := bytes.CutPrefix(it.value, []byte(markerPrefix))
	at, _ := binary.Varint(rest)
	if at = d.ahead.rules.shifted(at, tick); ok && (!d.HasEventTime || at > d.MaxEventTime) {
		d.MaxEventTime, d.HasEventTime = at, true
	}
	return ok
}
