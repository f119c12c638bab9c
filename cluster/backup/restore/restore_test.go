package restore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/leaks"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/storage/objstore"
	"github.com/millrace/millrace/test/kit/poll"
)

func TestMain(m *testing.M) { leaks.Main(m) }

const (
	testPartitions = 4
	testBatches    = 5 // in each
	testView       = 2
)

var quiet = slog.New(slog.NewTextHandler(io.Discard, nil))

// alone is a cluster of one node, whose configuration never changes.
type alone struct{}

func (alone) RemoveFromInSync(context.Context, ids.PartitionID, ids.Epoch, ids.NodeID) error {
	return nil
}
func (alone) AddToInSync(context.Context, ids.PartitionID, ids.Epoch, ids.NodeID) error { return nil }
func (alone) CompleteHandover(context.Context, ids.PartitionID, ids.Epoch, ids.NodeID) error {
	return nil
}
func (alone) RequestTick() {}
func (alone) Conn(ids.NodeID) (grpc.ClientConnInterface, error) {
	return nil, fault.New(fault.NotFound, "there is nobody else")
}

// makeArchive makes an archive with one backup, of a stream with some batches in each partition and of a view's state.
func makeArchive(t *testing.T) (dir string, from backup.Store, m *internalv1.BackupManifest) {
	t.Helper()
	st := &internalv1.ClusterState{
		Version: 1, ClusterId: "old", Index: 10, PartitionCount: testPartitions, Replicas: 2, NextObjectId: 10,
		Members: []*internalv1.Member{{Id: "one", Name: "one"}},
		Streams: []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 1, Name: "clicks"}}},
		Views:   []*internalv1.ViewDef{{Id: testView, Name: "totals"}},
	}
	for p := range uint32(testPartitions) {
		st.Partitions = append(st.Partitions, &internalv1.PartitionConfig{Id: p, Epoch: 1, Primary: "one", Replicas: []string{"one"}, InSync: []string{"one"}})
	}
	options := storage.DefaultOptions()
	options.Logger, options.ReserveBytes, options.MemTableBytes, options.CacheBytes = quiet, 0, 1<<20, 1<<20
	store, err := storage.OpenLog(filepath.Join(t.TempDir(), "log"), options)
	if err != nil {
		t.Fatal(err)
	}
	cfg := partition.DefaultConfig()
	cfg.Node, cfg.Coordinator = "one", alone{}
	host, err := partition.NewHost(cfg, store, alone{}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- host.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}()
	host.Configure(st)
	host.Tick(1000, st.Index)
	for p := range ids.PartitionID(testPartitions) {
		for i := range uint64(testBatches) {
			appendOne(t, host, p, i+1)
		}
	}
	archive, err := host.Backups().NewArchive()
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	const tick = 2000
	host.Tick(tick, st.Index)
	host.Tick(tick+1, st.Index)
	poll.Until(t, "the tick closes", func() bool {
		closed, err := archive.Closed(tick)
		if err != nil {
			t.Fatal(err)
		}
		return closed
	})
	if err := archive.Cut(tick); err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	if from, err = objstore.Open(dir); err != nil {
		t.Fatal(err)
	}
	m = &internalv1.BackupManifest{ClusterId: "old", Tick: tick, FinishedUs: 1e15, StoreFormat: uint32(storage.FormatVersion())}
	if m.Catalog, err = proto.Marshal(st); err != nil {
		t.Fatal(err)
	}
	for _, p := range archive.Partitions() {
		m.Partitions = append(m.Partitions, archivePartition(t, archive, from, p))
	}
	if err := backup.WriteManifest(t.Context(), from, m); err != nil {
		t.Fatal(err)
	}
	return dir, from, m
}

func appendOne(t *testing.T, host *partition.Host, p ids.PartitionID, sequence uint64) {
	t.Helper()
	var b formats.BatchBuilder
	b.Add(nil, false, fmt.Appendf(nil, "%d/%d", p, sequence))
	payload := slices.Clone(b.Payload())
	done := make(chan error, 1)
	host.Append(partition.AppendRequest{Partition: p, Stream: 1, Batch: &millracev1.Batch{
		ProducerId: 7, Sequence: sequence, Count: 1, UncompressedBytes: uint32(len(payload)), Crc32C: formats.Checksum(payload), Payload: payload,
	}}, func(_ replica.AppendResult, err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func archivePartition(t *testing.T, a *partition.Archive, to backup.Store, p ids.PartitionID) *internalv1.BackupPartition {
	t.Helper()
	first, last := a.Extent(p)
	out := &internalv1.BackupPartition{Partition: uint32(p), First: uint64(first), End: uint64(last)}
	var records [][]byte
	keep := func(b []byte) error { records = append(records, bytes.Clone(b)); return nil }
	if err := a.Facts(p, keep); err != nil {
		t.Fatal(err)
	}
	out.Facts = []*internalv1.BackupFile{put(t, to, p, "facts-", records)}
	records = nil
	var term *internalv1.LogTerm
	if err := a.Entries(t.Context(), p, 0, false, entryFunc(func(of logformat.Term, e *internalv1.LogEntry) error {
		term = of.Proto()
		b, err := proto.Marshal(e)
		records = append(records, b)
		return err
	})); err != nil {
		t.Fatal(err)
	}
	f := put(t, to, p, fmt.Sprintf("log-%020d-%020d-%d.%d-", first, last, term.GetEpoch(), term.GetBoot()), records)
	f.First, f.Last, f.LastTerm = uint64(first), uint64(last), term
	out.Log = []*internalv1.BackupFile{f}
	records = nil
	w := storage.NewChunkWriter(1<<10, keep)
	for _, view := range []ids.StreamID{testView, 9} { // the other isn't in the catalog
		if err := w.Add(storage.StateKey(view, p, 1, []byte("key")), []byte{byte(p)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	out.State = []*internalv1.BackupFile{put(t, to, p, "state-", records)}
	return out
}

// put writes a file as package backup describes them.
func put(t *testing.T, to backup.Store, p ids.PartitionID, kind string, records [][]byte) *internalv1.BackupFile {
	t.Helper()
	var raw []byte
	for _, r := range records {
		raw = append(binary.AppendUvarint(raw, uint64(len(r))), r...)
	}
	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	content := z.EncodeAll(raw, nil)
	sum := sha256.Sum256(content)
	f := &internalv1.BackupFile{Name: fmt.Sprintf("files/old/%04d/%s%s", p, kind, hex.EncodeToString(sum[:])), Size: int64(len(content)), Sha256: sum[:]}
	if err := to.Put(t.Context(), f.Name, content); err != nil {
		t.Fatal(err)
	}
	return f
}

// open opens a store of a restored folder.
func open(t *testing.T, dir, kind string) *storage.Store {
	t.Helper()
	options := storage.DefaultOptions()
	options.Logger = quiet
	how := storage.OpenLog
	if kind == "state" {
		how = storage.OpenState
	}
	s, err := how(filepath.Join(dir, kind), options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// TestRun restores two replicas of each partition on three nodes: each folder has its own partitions, and all of the cluster has everything twice.
func TestRun(t *testing.T) {
	_, from, m := makeArchive(t)
	held := map[ids.PartitionID]int{}
	clusters := map[string]bool{}
	for k := range 3 {
		plan := Plan{Data: filepath.Join(t.TempDir(), "node"), Node: k + 1, Of: 3, Peers: []string{"a:1", "b:1", "c:1"}}
		// What an interrupted restore has left.
		if err := os.MkdirAll(filepath.Join(plan.Data, storage.RestoreDir, "log"), 0o700); err != nil {
			t.Fatal(err)
		}
		progress := &Progress{}
		res, err := Run(t.Context(), from, plan, quiet, progress)
		if err != nil {
			t.Fatal(err)
		}
		if res.Backup != m.Id || progress.Done.Load() != progress.Total.Load() || progress.Done.Load() == 0 {
			t.Errorf("%+v; %d of %d bytes", res, progress.Done.Load(), progress.Total.Load())
		}
		clusters[res.Cluster] = true
		if _, err := Run(t.Context(), from, plan, quiet, &Progress{}); fault.KindOf(err) != fault.Exists {
			t.Errorf("a folder with data: %v", err)
		}
		log, state := open(t, plan.Data, "log"), open(t, plan.Data, "state")
		here := 0
		for p := range ids.PartitionID(testPartitions) {
			batches := count(t, log, p)
			if batches == 0 {
				continue
			}
			here++
			held[p]++
			if batches != testBatches {
				t.Errorf("node %d has %d batches of partition %d", k+1, batches, p)
			}
			v, closer, err := state.Get(storage.StateKey(testView, p, 1, []byte("key")))
			if err != nil || !bytes.Equal(v, []byte{byte(p)}) {
				t.Errorf("the view's state in partition %d: %x, %v", p, v, err)
			} else if err := closer.Close(); err != nil {
				t.Error(err)
			}
			if _, _, err := state.Get(storage.StateKey(9, p, 1, []byte("key"))); fault.KindOf(err) != fault.NotFound {
				t.Errorf("state of a view that isn't there: %v", err)
			}
		}
		if here != res.Partitions {
			t.Errorf("node %d has %d partitions, and says %d", k+1, here, res.Partitions)
		}
	}
	for p := range ids.PartitionID(testPartitions) {
		if held[p] != 2 {
			t.Errorf("%d nodes have partition %d", held[p], p)
		}
	}
	if len(clusters) != 1 {
		t.Errorf("the nodes are of %d clusters", len(clusters))
	}
	other, err := Run(t.Context(), from, Plan{Data: t.TempDir(), Node: 1, Of: 3, Peers: []string{"a:1", "b:1", "d:1"}}, quiet, &Progress{})
	if err != nil || clusters[other.Cluster] {
		t.Errorf("other peers make the same cluster: %v", err)
	}
}

func count(t *testing.T, s *storage.Store, p ids.PartitionID) (n int) {
	t.Helper()
	it, err := s.Iter(storage.LogRange(p, 1))
	if err != nil {
		t.Fatal(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		n++
	}
	if err := it.Close(); err != nil {
		t.Fatal(err)
	}
	return n
}

// TestDamage flips a byte, removes a file, and has a manifest of a later version: each is named, and nothing of the folder is left.
func TestDamage(t *testing.T) {
	for _, tt := range []struct {
		name string
		harm func(path string) error
		says string
	}{
		{"flipped", func(path string) error {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			b[len(b)/2] ^= 1
			return os.WriteFile(path, b, 0o600)
		}, "is damaged"},
		{"missing", os.Remove, "is missing"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, from, m := makeArchive(t)
			if v, err := Verify(t.Context(), from, "", &Progress{}); err != nil || len(v.Findings) != 0 || v.Files != 3*testPartitions {
				t.Fatalf("%+v, %v", v, err)
			}
			path := filepath.Join(dir, m.Partitions[2].Log[0].Name)
			if err := tt.harm(path); err != nil {
				t.Fatal(err)
			}
			want := path + " " + tt.says
			v, err := Verify(t.Context(), from, "", &Progress{})
			if err != nil || len(v.Findings) != 1 || !strings.Contains(v.Findings[0].Problem, want) || !slices.Equal(v.Findings[0].Backups, []string{m.Id}) {
				t.Errorf("%+v, %v", v, err)
			}
			plan := Plan{Data: t.TempDir(), Node: 1, Of: 1}
			if _, err := Run(t.Context(), from, plan, quiet, &Progress{}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("restored all the same: %v", err)
			}
			if left, err := os.ReadDir(plan.Data); err != nil || len(left) > 0 {
				t.Errorf("left in the folder: %v, %v", left, err)
			}
		})
	}
	t.Run("no room", func(t *testing.T) {
		_, from, m := makeArchive(t)
		m.Partitions[1].Log[0].Size = 1 << 60
		if err := backup.WriteManifest(t.Context(), from, m); err != nil {
			t.Fatal(err)
		}
		_, err := Run(t.Context(), from, Plan{Data: t.TempDir(), Node: 1, Of: 1}, quiet, &Progress{})
		if fault.ReasonOf(err) != storage.ReasonDiskFull || !strings.Contains(err.Error(), "too little free space") {
			t.Error(err)
		}
	})
	t.Run("newer", func(t *testing.T) {
		dir, from, m := makeArchive(t)
		path := filepath.Join(dir, "backups", m.Id+".backup")
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, bytes.Replace(b, []byte("backup 1"), []byte("backup 2"), 1), 0o600); err != nil {
			t.Fatal(err)
		}
		v, err := Verify(t.Context(), from, "", &Progress{})
		if err != nil || len(v.Findings) != 1 || !strings.Contains(v.Findings[0].Problem, path) || !strings.Contains(v.Findings[0].Problem, "newer version") {
			t.Errorf("%+v, %v", v, err)
		}
		if _, err := Run(t.Context(), from, Plan{Data: t.TempDir(), Node: 1, Of: 1}, quiet, &Progress{}); fault.KindOf(err) != fault.Unsupported {
			t.Error(err)
		}
	})
}

// entryFunc is a partition.EntryWriter for a log without column files.
type entryFunc func(logformat.Term, *internalv1.LogEntry) error

func (entryFunc) File(*internalv1.ColumnFilePart) error { return errors.ErrUnsupported }

func (f entryFunc) Entry(_ logformat.LSN, term logformat.Term, e *internalv1.LogEntry) (bool, error) {
	return false, f(term, e)
}
