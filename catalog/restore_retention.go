package catalog

import (
	"strconv"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// RetentionSuspended is the key in StreamDef.Configs that marks a restored stream. Its value is the tick of the backup. While it is present, retention
// deletes none of the stream's records, and consumer offsets that were committed before that tick do not expire. Setting the stream's retention removes
// it. Package partition repeats the key.
const RetentionSuspended = "millrace.retention.suspended"

// suspendRetention marks all streams, or removes the marks of an earlier restore. Without the mark, a backup that is older than a stream's retention
// would be emptied within seconds of the first start.
func suspendRetention(st *internalv1.ClusterState, at ids.Tick, suspend bool) {
	for _, def := range st.Streams {
		delete(def.Configs, RetentionSuspended)
		if !suspend || def.Internal || def.Stream.Name == internaltable.Notifications { // NOTIFY payloads have no value after a restore
			continue
		}
		if def.Configs == nil {
			def.Configs = map[string]string{}
		}
		def.Configs[RetentionSuspended] = strconv.FormatUint(uint64(at), 10)
	}
}

// SuspendedStream is a stream whose retention is not applied.
type SuspendedStream struct {
	Name           string
	RetentionUs    int64
	RetentionBytes int64
}

// SuspendedStreams returns the streams that have a retention which is not applied, in the order of their creation.
func SuspendedStreams(st *internalv1.ClusterState) []SuspendedStream {
	var out []SuspendedStream
	for _, def := range st.Streams {
		s := def.Stream
		if def.Configs[RetentionSuspended] != "" && !isLane(def) && s.Log == 0 && (s.RetentionUs > 0 || s.RetentionBytes > 0) {
			out = append(out, SuspendedStream{s.Name, s.RetentionUs, s.RetentionBytes})
		}
	}
	return out
}

// KeepsOffset reports whether a consumer offset for this stream, committed at the given Unix time in milliseconds, is exempt from expiry.
func KeepsOffset(def *internalv1.StreamDef, committedMs int64) bool {
	restoredUs, err := strconv.ParseInt(def.GetConfigs()[RetentionSuspended], 10, 64)
	return err == nil && committedMs <= restoredUs/1000
}
