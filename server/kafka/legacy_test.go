package kafka

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestPositions checks the positions of a source of release 0.2.0: clients can neither change nor list them, and they are deleted with their stream.
func TestPositions(t *testing.T) {
	k := newGroupKit(t)
	def := raw("s")
	def.Connector = &internalv1.Connector{Type: "x", Round: 1}
	stream := k.create(def).def.Stream.Id
	id, name := sourceID(stream), sourceGroup(stream, 1)
	positions := func() (out []string) {
		reader := PositionReader{Server: k.srv, Dial: func(context.Context, ids.NodeID) (net.Conn, error) { return k.srv.Dial("test") }}
		got, err := reader.SourcePositions(t.Context(), stream, 1)
		if err != nil {
			t.Fatal(err)
		}
		for _, split := range slices.Sorted(maps.Keys(got)) {
			out = append(out, split+" "+got[split])
		}
		return out
	}
	if got := positions(); len(got) > 0 || k.srv.parts.journal.Exists() {
		t.Fatalf("a cluster without groups has the positions %v, or has created the journal", got)
	}
	if _, node, err := k.srv.parts.journal.Partition(t.Context(), id); node != "n1" || err != nil {
		t.Fatal(node, err)
	}
	begin := kmsg.NewPtrInitProducerIDRequest()
	begin.TransactionalID, begin.TransactionTimeoutMillis = &id, 10_000
	if got := tell[*kmsg.InitProducerIDResponse](t, k, 4, begin); got.ErrorCode != kerr.TransactionalIDAuthorizationFailed.Code {
		t.Errorf("a client begins as the source: %v", kerr.ErrorForCode(got.ErrorCode))
	}
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.Group, commit.Generation = id, name, -1
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}
	if got := tell[*kmsg.TxnOffsetCommitResponse](t, k, 5, commit).Topics[0].Partitions[0].ErrorCode; got != kerr.GroupAuthorizationFailed.Code {
		t.Errorf("a client commits the source's positions: %v", kerr.ErrorForCode(got))
	}
	var stored []committing
	for _, split := range []string{"b/ö", "t"} {
		stored = append(stored, committing{place{split, 0}, &internalv1.GroupOffset{LeaderEpoch: -1, Metadata: []byte("at " + split), CommittedMs: time.Now().UnixMilli()}})
	}
	wait(t, func() bool { // the coordinator may still be loading
		return k.srv.parts.groups.commit(access.With(t.Context(), access.Node), name, stored, func(time.Time, *consumerGroup) *kerr.Error { return nil }, true, -1) == nil
	})
	sweep := func() {
		for _, l := range k.srv.parts.groups.leads() {
			l.sweep(time.Now().Add(2 * offsetRetention))
		}
	}
	const want = "[b/ö at b/ö t at t]"
	if got := fmt.Sprint(positions()); got != want {
		t.Errorf("the positions are %s, not %s", got, want)
	}
	if sweep(); fmt.Sprint(positions()) != want {
		t.Error("positions expire")
	}
	if rows, err := k.srv.Groups(t.Context()); err != nil || len(rows) > 0 {
		t.Errorf("SHOW GROUPS would list %v, %v", rows, err)
	}
	if got := tell[*kmsg.ListGroupsResponse](t, k, 5, kmsg.NewPtrListGroupsRequest()); len(got.Groups) > 0 {
		t.Errorf("clients are told of %v", got.Groups)
	}
	k.mu.Lock()
	st := proto.CloneOf(k.state.Load())
	st.Streams = slices.DeleteFunc(st.Streams, func(d *internalv1.StreamDef) bool { return d.Stream.Id == stream })
	k.state.Store(st)
	k.mu.Unlock()
	sweep()
	wait(t, func() bool { return len(positions()) == 0 }) // as the stream is dropped
}
