package replica

import (
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// testReplica returns node self's replica of a partition with stream 1, whose primary is "a".
func testReplica(self ids.NodeID, members ...string) *Replica {
	opt := &Options{HoldWait: time.Second, AckTimeout: time.Second, CommitTimeout: time.Second}
	opt.RecentBytes.Store(64 << 10)
	r := New(0, self, 1, opt, nil, 16)
	cat := NewCatalog(&internalv1.ClusterState{Streams: []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 1}}}})
	r.Apply(0, cat, &internalv1.PartitionConfig{Epoch: 2, Primary: "a", Replicas: members, InSync: members})
	r.Written(0, r.log.writes.last)
	r.Sequencer().Tick(0, 5, 1)
	return r
}

// commitBatches appends batches of one byte to an unreplicated partition.
func commitBatches(r *Replica, n int) *Replica {
	for range n {
		r.Sequencer().Append(0, &Request{Header: logformat.Header{Stream: 1, Count: 1, PayloadLen: 1}, Payload: []byte("r")})
		r.Written(0, r.log.writes.last)
	}
	return r
}

// Small batches use far more memory than their payloads, and the bound on recent batches accounts for that.
func TestRecentSmall(t *testing.T) {
	r := commitBatches(testReplica("a", "a"), 300)
	if n, most := len(r.log.streams[1].recent), int(r.opt.RecentBytes.Load()); n == 0 || n > most/int(unsafe.Sizeof(entry{})) {
		t.Errorf("%d batches are kept in %d bytes", n, most)
	}
}

// A replica that becomes a follower drops the payloads of its tail, possibly during a read.
func TestReadOutlivesPayloads(t *testing.T) {
	r := commitBatches(testReplica("a", "a"), 20)
	before := r.Recent(nil, 1, 0)
	for _, e := range r.log.streams[1].recent {
		e.Payload = nil
	}
	if len(before) != 20 || slices.ContainsFunc(before, func(b RecentBatch) bool { return len(b.Payload) == 0 }) {
		t.Errorf("a running read has lost payloads: %+v", before)
	}
	if after := r.Recent(nil, 1, 0); len(after) != 0 || r.Extent(1).End != 20 {
		t.Errorf("a later read is not directed to the disk: %+v", after)
	}
}

func TestUnwatchLeavesNothing(t *testing.T) {
	r := testReplica("a", "a")
	w := r.Watch(1, func() {})
	if due := commitBatches(r, 2).Effects().TakeCallbacks(nil); len(due) != 1 {
		t.Errorf("%d callbacks are due", len(due))
	}
	if r.Unwatch(1, w); r.watchers.hasReaders() {
		t.Error("watchers are left")
	}
}

func TestStartsAreConfirmedOnceDurable(t *testing.T) {
	r, primary := testReplica("b", "a", "b"), logformat.Term{Epoch: 2, Boot: 1}
	r.hear("a", primary, 1)
	r.Written(0, r.log.writes.last)
	r.log.write(r.log.stateMut()) // stands for the trim
	r.Retention().StartsApplied(StartOffsets{term: primary, version: 3})
	if got := r.TakeAck().Trimmed; got != 0 {
		t.Errorf("version %d is confirmed before the write", got)
	}
	if r.Written(0, r.log.writes.last); r.TakeAck().Trimmed != 3 {
		t.Error("the version is not confirmed after the write")
	}
}

func TestRemoveIgnoresOlderConfigurations(t *testing.T) {
	r := testReplica("a", "a")
	if r.Remove(&internalv1.PartitionConfig{Epoch: 1}) || r.Readable() != nil {
		t.Fatal("an older configuration has removed the replica")
	}
	if !r.Remove(&internalv1.PartitionConfig{Epoch: 3}) || fault.KindOf(r.Readable()) != fault.NotPrimary {
		t.Fatal("a newer configuration has not removed the replica")
	}
}
