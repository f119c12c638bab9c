package backup

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// fakeCluster gives backups of one partition whose entries are numbered from first to end.
type fakeCluster struct {
	millracev1.BackupClient // nil: any other call is a mistake
	t                       *testing.T
	id                      string
	first, end              uint64
	epoch                   uint64
	failAt                  uint64 // reading this entry fails once; 0: none does
	full                    uint64 // this entry fills a file
	read                    []uint64
	finished                int
	reuse                   Reuse
	facts                   []byte // a record of the part FACTS
	catalog                 []byte
	entry                   func(lsn uint64) []byte // replaces entryRecord
}

// answers is a stream of answers that were made before. It ends as its call does, or with an error.
type answers[T any] struct {
	grpc.ClientStream
	list  []*T
	last  error
	until context.Context // nil: it ends by itself
}

func (a *answers[T]) Recv() (*T, error) {
	if len(a.list) > 0 {
		next := a.list[0]
		a.list = a.list[1:]
		return next, nil
	}
	if a.until != nil {
		<-a.until.Done()
		return nil, a.until.Err()
	}
	return nil, a.last
}

func (f *fakeCluster) Begin(ctx context.Context, req *millracev1.BeginBackupRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[millracev1.BeginBackupResponse], error) {
	cut := &millracev1.BackupCut{First: f.first, End: f.end}
	for _, h := range req.Have {
		for i, e := range h.Ends {
			if e.Epoch == f.epoch && e.Lsn >= f.first && e.Lsn <= f.end {
				cut.Agreed = append(cut.Agreed, uint32(i))
			}
		}
	}
	resp := &millracev1.BeginBackupResponse{Id: "b", ClusterId: f.id, Catalog: f.catalog, Tick: 1_700_000_000_000_000, Partitions: []*millracev1.BackupCut{cut}}
	return &answers[millracev1.BeginBackupResponse]{list: []*millracev1.BeginBackupResponse{resp}, until: ctx}, nil
}

func (f *fakeCluster) Read(_ context.Context, req *millracev1.ReadBackupRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[millracev1.ReadBackupResponse], error) {
	out := &answers[millracev1.ReadBackupResponse]{last: io.EOF}
	if req.Part == millracev1.BackupPart_BACKUP_PART_FACTS && f.facts != nil {
		out.list = append(out.list, &millracev1.ReadBackupResponse{Data: f.facts})
	}
	if req.Part != millracev1.BackupPart_BACKUP_PART_LOG {
		return out, nil
	}
	for lsn := req.From; lsn <= f.end; lsn++ {
		if lsn == f.failAt {
			f.failAt, out.last = 0, fault.New(fault.Unavailable, "a node has restarted").WithReason("BACKUP_LOST")
			break
		}
		f.read = append(f.read, lsn)
		record := entryRecord(f.t, lsn)
		if f.entry != nil {
			record = f.entry(lsn)
		}
		if lsn == f.full {
			big := &internalv1.LogEntry{Header: []byte("big"), Payload: make([]byte, FileBytes)}
			raw, err := proto.Marshal(big)
			if err != nil {
				return nil, err
			}
			record = append(binary.AppendUvarint(nil, uint64(len(raw))), raw...)
		}
		out.list = append(out.list, &millracev1.ReadBackupResponse{Data: record, Last: &millracev1.BackupPosition{Lsn: lsn, Epoch: f.epoch}})
	}
	return out, nil
}

func (f *fakeCluster) Digest(context.Context, *millracev1.DigestRequest, ...grpc.CallOption) (*millracev1.DigestResponse, error) {
	return &millracev1.DigestResponse{Objects: []*millracev1.ObjectDigest{{Id: 1, Name: "s", Kind: "stream", Rows: f.end}}}, nil
}

func (f *fakeCluster) Finish(context.Context, *millracev1.FinishBackupRequest, ...grpc.CallOption) (*millracev1.FinishBackupResponse, error) {
	f.finished++
	return &millracev1.FinishBackupResponse{}, nil
}

func (f *fakeCluster) take(s Store) (*Result, []string, error) {
	var notes []string
	f.read = nil
	r, err := Take(f.t.Context(), s, func(ctx context.Context, fn func(context.Context, millracev1.BackupClient) error) error {
		return fn(ctx, f)
	},
		f.reuse, &Progress{}, func(err error) { notes = append(notes, err.Error()) })
	return r, notes, err
}

// TestTake reads what the archive lacks: after a failure, in the next backup, and of another cluster or another log.
func TestTake(t *testing.T) {
	s, _ := openFolder(t)
	f := &fakeCluster{t: t, id: "one", first: 1, end: 25, epoch: 1, failAt: 23, full: 20}
	r, notes, err := f.take(s)
	if err != nil || r.Attempts != 2 || len(notes) != 1 || !strings.Contains(notes[0], "a node has restarted") || f.finished != 1 {
		t.Fatalf("%+v, %q, %v", r, notes, err)
	}
	if len(f.read) != 27 || f.read[22] != 21 {
		t.Errorf("after the failure it didn't go on behind the last whole file: %v", f.read)
	}
	check := func(first uint64) {
		t.Helper()
		m, err := ReadManifest(t.Context(), s, "")
		if err != nil {
			t.Fatal(err)
		}
		if log := m.Partitions[0].Log; log[0].First != first || log[len(log)-1].Last != f.end {
			t.Errorf("the newest backup has entries from %d to %d, not from %d to %d", log[0].First, log[len(log)-1].Last, first, f.end)
		}
	}
	check(1)
	f.end = 27
	if r, _, err = f.take(s); err != nil || !slices.Equal(f.read, []uint64{26, 27}) || r.Written >= r.Bytes {
		t.Errorf("the second backup read %v: %+v, %v", f.read, r, err)
	}
	check(1)
	f.first = 15 // retention has removed the others
	if _, _, err = f.take(s); err != nil || len(f.read) != 0 {
		t.Errorf("a backup without news read %v, %v", f.read, err)
	}
	check(1)
	f.epoch, f.full = 2, 0 // another log, since an operator forced a partition
	if _, _, err = f.take(s); err != nil || len(f.read) != 13 {
		t.Errorf("of another log it read %v, %v", f.read, err)
	}
	check(15)
	other := &fakeCluster{t: t, id: "two", first: 1, end: 27, epoch: 1}
	if _, _, err = other.take(s); err != nil || len(other.read) != 27 {
		t.Errorf("of another cluster it read %v, %v", other.read, err)
	}
	m, err := ReadManifest(t.Context(), s, "")
	if err != nil {
		t.Fatal(err)
	}
	if got := entriesOf(t, s, m.Partitions[0].Log); len(got) != 27 || m.ClusterId != "two" {
		t.Errorf("its backup has %v", got)
	}
}

// TestTakeRefused gives up at once where trying again is no use.
func TestTakeRefused(t *testing.T) {
	s, _ := openFolder(t)
	no := fault.New(fault.Denied, "only superusers may do that")
	_, err := Take(t.Context(), s, func(context.Context, func(context.Context, millracev1.BackupClient) error) error { return no }, ReuseVerified, &Progress{}, func(err error) { t.Error(err) })
	if !errors.Is(err, no) {
		t.Error(err)
	}
	if ids, err := IDs(t.Context(), s); err != nil || len(ids) != 0 {
		t.Errorf("%v, %v", ids, err)
	}
}

// TestTakeDropsRemovedBatches checks that a backup stops reusing files once the cluster has removed most of their batches.
func TestTakeDropsRemovedBatches(t *testing.T) {
	files := []*internalv1.BackupFile{{First: 1, Last: 10, Size: 4 << 20}, {First: 11, Last: 20, Size: 4 << 20}}
	for _, c := range []struct {
		name  string
		first uint64
		live  *uint64
		want  bool
	}{
		{"all are live", 1, proto.Uint64(8 << 20), false},
		{"only a small table is live", 1, proto.Uint64(100), true},
		{"the log begins in the last file", 15, proto.Uint64(100), false},
		{"an older node reports no size", 1, nil, false},
	} {
		if got := mostlyRemoved(files, &millracev1.BackupCut{First: c.first, End: 20, LiveBytes: c.live}); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
