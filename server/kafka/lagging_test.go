package kafka

import (
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// A restarted coordinator finishes decided transactions while it still replays old catalogs. If it took a newer topic for a dropped one, it would
// write no marker there, and the producer's next transaction would decide the fate of the committed records.
func TestLaggingCoordinatorKeepsUnknownPartitions(t *testing.T) {
	k := newKit(t, nil)
	dropped := k.state.Load().NextObjectId - 1
	known := k.create(raw("known")).def.Stream.Id
	old := k.state.Load()
	later := k.create(raw("later")).def.Stream.Id

	lagging := &transactionCoordinator{view: &clusterView{self: "n1", Catalog: fixedCatalog{state: old}}}
	req := &internalv1.EndTransactionRequest{Commit: true, Partitions: []*txn.Partition{{Stream: dropped}, {Stream: later}, {Stream: known, Partition: kitPartitions}}}
	rest := lagging.endTransaction(t.Context(), req, time.Second).Partitions
	if len(rest) != 2 || rest[0].Stream != later || rest[1].Stream != known {
		t.Errorf("the marker is still owed to %v, want the later topic and the later partition", rest)
	}
}
