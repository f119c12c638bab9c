package sealing

import (
	"bytes"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/series"
)

// RebuiltInParts reports whether a file is a series file, whose batches do not fit into memory at once.
func RebuiltInParts(file []byte) bool { return openSeries(file) != nil }

// openSeries returns nil for any other file. It leaves a damaged one to the code for those, which reports it.
func openSeries(file []byte) *series.File {
	f, _ := series.Open(bytes.NewReader(file), int64(len(file)), nil)
	return f
}

func rebuildSeries(f *series.File, from, to ids.Offset, maxBytes int) (*Rebuilt, error) {
	replay := series.Replay{MaxBytes: min(maxBytes, MaxBatchBytes)}
	if err := replay.Load(f, from, to); err != nil {
		return nil, err
	}
	out := &Rebuilt{raw: make([]byte, 0, replay.Bytes)}
	for base, raw := range replay.Payloads() {
		out.batches = append(out.batches, rebuiltBatch{base, int32(len(out.raw)), int32(len(out.raw) + len(raw)), formats.Checksum(raw)})
		out.raw = append(out.raw, raw...)
	}
	return out, nil
}
