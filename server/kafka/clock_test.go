package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
)

// TestClockSteps has this machine's clock step by a year, forth and back, but not the cluster's: no offset of a group is forgotten, whichever clock dated it, and a
// transaction's time isn't up.
func TestClockSteps(t *testing.T) {
	k := newGroupKit(t)
	if _, _, err := k.srv.parts.journal.Partition(t.Context(), "right"); err != nil {
		t.Fatal(err)
	}
	commitAlone(t, k, "right")
	id := "x"
	begin := kmsg.NewPtrInitProducerIDRequest()
	begin.TransactionalID, begin.TransactionTimeoutMillis = &id, 60_000
	who := tell[*kmsg.InitProducerIDResponse](t, k, 4, begin)
	for who.ErrorCode == kerr.CoordinatorLoadInProgress.Code || who.ErrorCode == kerr.NotCoordinator.Code {
		who = tell[*kmsg.InitProducerIDResponse](t, k, 4, begin)
	}
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.TransactionalID, add.ProducerID, add.ProducerEpoch = id, who.ProducerID, who.ProducerEpoch
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	if r := tell[*kmsg.AddPartitionsToTxnResponse](t, k, 3, add); r.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("the transaction didn't begin: %v", kerr.ErrorForCode(r.Topics[0].Partitions[0].ErrorCode))
	}
	groups := []string{"right"}
	const year = 365 * 24 * time.Hour
	for _, off := range []time.Duration{year, -year, 0} {
		k.off.Store(int64(off))
		if off != 0 {
			groups = append(groups, off.String())
			commitAlone(t, k, off.String())
		}
		for _, l := range k.srv.parts.groups.leads() {
			l.sweep(k.host.Time())
		}
		for _, l := range k.srv.parts.transactions.leads() {
			l.expire(k.host.Time(), true)
		}
		for _, name := range groups {
			if err := k.srv.parts.groups.lookAtGroup(access.WithNode(t.Context()), name, func(_ time.Time, g *consumerGroup) {
				if g == nil || len(g.offsets) != 1 {
					t.Errorf("with a clock that is %v off the group %s is forgotten", off, name)
				}
			}); err != nil {
				t.Fatal(err)
			}
		}
	}
	end := kmsg.NewPtrEndTxnRequest()
	end.TransactionalID, end.ProducerID, end.ProducerEpoch, end.Commit = id, who.ProducerID, who.ProducerEpoch, true
	if r := tell[*kmsg.EndTxnResponse](t, k, 3, end); r.ErrorCode != 0 {
		t.Errorf("the transaction doesn't commit: %v", kerr.ErrorForCode(r.ErrorCode))
	}
}
