package logformat

import "github.com/millrace/millrace/internal/ids"

// segmentLogBit distinguishes the ID of a segment log from that of its stream.
const segmentLogBit ids.StreamID = 1 << 62

// SegmentLogOf returns the ID of a stream's segment log.
func SegmentLogOf(s ids.StreamID) ids.StreamID { return s | segmentLogBit }

// IsSegmentLog reports whether an ID names a segment log.
func IsSegmentLog(s ids.StreamID) bool { return s&segmentLogBit != 0 }

// OwnerOf returns the stream that a log belongs to.
func OwnerOf(s ids.StreamID) ids.StreamID { return s &^ segmentLogBit }

// LogFloor is the start of a stream's log when the newest entry of its segment log was appended. Entries store it in their header. A replica that has
// lost a trim in a crash would otherwise take expired segments for the start of the log, and find a hole after them.
type LogFloor struct {
	Start ids.Offset
	Since ids.StreamID // see TrimState
}

// Floor returns the floor in an entry of a segment log, and zero for other batches.
func (h *Header) Floor() LogFloor {
	if !IsSegmentLog(h.Stream) {
		return LogFloor{}
	}
	return LogFloor{ids.Offset(h.Sequence), ids.StreamID(h.Schema)}
}
