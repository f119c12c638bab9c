package commits

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/internalv1"
)

// heldLogs records what it receives, and completes an append only when the test says so.
type heldLogs struct {
	Logs
	room chan struct{} // if not nil, Append blocks until it is closed

	mu      sync.Mutex
	appends map[uint64]func(replica.AppendResult, error)
	order   []int // transactions; negative for their ends
}

func (l *heldLogs) Append(req partition.AppendRequest, done func(replica.AppendResult, error)) {
	if l.room != nil {
		<-l.room
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.appends[req.Transaction], l.order = done, append(l.order, int(req.Transaction))
}

func (l *heldLogs) EndTransaction(_ ids.PartitionID, end partition.TransactionEnd, done func(error)) {
	l.mu.Lock()
	l.order = append(l.order, -int(end.ID))
	l.mu.Unlock()
	done(nil)
}

// relayTest drives the relay of a node to itself.
type relayTest struct {
	*testing.T
	srv  *Server
	logs *heldLogs
}

func withRelay(t *testing.T, test func(relayTest)) {
	synctest.Test(t, func(t *testing.T) {
		logs, state := &heldLogs{appends: map[uint64]func(replica.AppendResult, error){}}, &internalv1.ClusterState{Version: catalog.CurrentVersion}
		s := New(Deps{Self: "me", Logs: logs, State: func() *internalv1.ClusterState { return state }})
		defer s.tasks.Wait()
		defer s.stop()
		test(relayTest{t, s, logs})
	})
}

// write returns the channel that receives the bound of the write, or 0 after an error.
func (t relayTest) write(ctx context.Context, id uint64) <-chan uint64 {
	bound := make(chan uint64, 1)
	go func() {
		resp, err := t.srv.writeAt(ctx, "me", &internalv1.CommitWriteRequest{Transaction: id, Batches: []*internalv1.CommitBatch{{}}})
		if err != nil {
			bound <- 0
			return
		}
		bound <- resp.Written[0].Bound
	}()
	synctest.Wait()
	return bound
}

func (t relayTest) end(id, tick uint64) {
	go t.srv.endAt(t.Context(), "me", &internalv1.CommitEndRequest{Transaction: id, Tick: tick, Partitions: []*internalv1.CommitPartition{{}}})
	synctest.Wait()
}

func (t relayTest) complete(id uint64) {
	t.logs.appends[id](replica.AppendResult{Bound: ids.Tick(100 * id)}, nil)
}

func (t relayTest) expect(order ...int) {
	t.Helper()
	synctest.Wait()
	t.logs.mu.Lock()
	defer t.logs.mu.Unlock()
	if !slices.Equal(t.logs.order, order) {
		t.Fatalf("the partitions received %v, want %v", t.logs.order, order)
	}
}

func TestRelayNeverDelaysWrites(t *testing.T) {
	withRelay(t, func(t relayTest) {
		t.srv.committing.Store(3)
		first, second := t.write(t.Context(), 1), t.write(t.Context(), 2)
		t.expect(1, 2)
		t.complete(2)
		if bound := <-second; bound != 200 || len(first) != 0 {
			t.Fatalf("the bound is %d, and %d results arrived for an incomplete write", bound, len(first))
		}
	})
}

func TestRelayHoldsOutcomesForConcurrentTransactions(t *testing.T) {
	withRelay(t, func(t relayTest) {
		t.end(7, 50) // no other transaction is committing
		t.expect(-7)
		t.srv.committing.Store(2)
		t.end(8, 50)
		t.expect(-7)
		time.Sleep(minOutcomeDelay)
		t.expect(-7, -8)
		t.end(9, 50)
		t.write(t.Context(), 1)
		t.expect(-7, -8, -9, 1)
	})
}

func TestRelayHoldsOutcomesForNextGroup(t *testing.T) {
	withRelay(t, func(t relayTest) {
		const hold = 5 * time.Millisecond
		t.srv.holdOutcomes.Store(int64(hold))
		t.end(6, 0) // an abort is never held
		t.expect(-6)
		t.end(7, 50)
		time.Sleep(hold - 1)
		t.expect(-6)
		time.Sleep(time.Nanosecond)
		t.expect(-6, -7)
		t.end(8, 50)
		t.srv.flushOutcomes()
		t.expect(-6, -7, -8)
		t.end(9, 50)
		t.write(t.Context(), 1)
		t.expect(-6, -7, -8, -9, 1)
	})
}

func TestRelayDropsAbandonedCall(t *testing.T) {
	withRelay(t, func(t relayTest) {
		t.srv.committing.Store(2)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := t.srv.endAt(ctx, "me", &internalv1.CommitEndRequest{Transaction: 9, Tick: 50, Partitions: []*internalv1.CommitPartition{{}}}); err == nil {
			t.Fatal("the canceled call has succeeded")
		}
		t.write(t.Context(), 1)
		t.expect(1)
	})
}

func TestRelayWithBlockedWrite(t *testing.T) {
	withRelay(t, func(t relayTest) {
		t.logs.room = make(chan struct{})
		t.write(t.Context(), 1)
		t.end(1, 0)
		t.end(9, 50)
		t.expect(-9) // a commit passes the write, and its abort does not
		close(t.logs.room)
		t.expect(-9, 1, -1)
	})
}
