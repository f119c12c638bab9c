package backup

import (
	"cmp"
	"encoding/binary"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/storage"
)

func TestPrimaryThatMissedATrim(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	framed := func(raw []byte, err error) []byte {
		check(err)
		return append(binary.AppendUvarint(nil, uint64(len(raw))), raw...)
	}
	encoded, err := proto.Marshal(&internalv1.ClusterState{Streams: []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 1}}}})
	check(err)
	for _, interrupted := range []bool{false, true} {
		s, _ := openFolder(t)
		f := &fakeCluster{t: t, id: "one", first: 1, end: 8, epoch: 1, catalog: encoded}
		for _, step := range []struct {
			start ids.Offset
			read  int
		}{{4, 9}, {5, 1}, {2, 1 + 11}, {2, 1}} {
			f.entry = func(lsn uint64) []byte {
				h, raw := logformat.Header{Stream: 1, LSN: logformat.LSN(lsn), Base: ids.Offset(lsn - 1), Count: 1}, make([]byte, logformat.HeaderLen)
				h.Encode(raw)
				return framed(proto.Marshal(&internalv1.LogEntry{Header: raw, Gone: h.Base < step.start}))
			}
			facts := storage.NewChunkWriter(1<<10, func(chunk []byte) error { f.facts = framed(chunk, nil); return nil })
			check(cmp.Or(facts.Add(logformat.StreamKey(0, 1), (&logformat.StreamState{Start: step.start, Next: 8}).Append(nil)), facts.Flush()))
			f.end++
			r, _, err := f.take(s)
			if check(err); len(f.read) != step.read {
				t.Errorf("with the start %d, the backup has read %v, want %d entries", step.start, f.read, step.read)
			}
			if interrupted {
				check(s.Delete(t.Context(), manifestName(r.Backup)))
			}
		}
	}
}
