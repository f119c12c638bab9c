package kafka

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// tellInside is tell over a connection without a socket.
func tellInside[R kmsg.Response](t *testing.T, k *kit, v int16, req kmsg.Request) R {
	t.Helper()
	c, err := k.srv.Dial("test")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write(request(req, v, 7)); err != nil {
		t.Fatal(err)
	}
	head := make([]byte, 8)
	if _, err := io.ReadFull(c, head); err != nil {
		t.Fatal(err)
	}
	body := make([]byte, binary.BigEndian.Uint32(head)-4)
	if _, err := io.ReadFull(c, body); err != nil {
		t.Fatal(err)
	}
	resp := req.ResponseKind()
	resp.SetVersion(v)
	if err := resp.ReadFrom(body[1:]); err != nil { // all versions here are flexible
		t.Fatal(err)
	}
	return resp.(R)
}

// TestPositions has a source's positions in a transaction: only the cluster may change them, they are no group for clients, and they go with their stream.
func TestPositions(t *testing.T) {
	k := newGroupKit(t)
	def := raw("s")
	def.Connector = &internalv1.Connector{Type: "x", Round: 1}
	stream := k.create(def).def.Stream.Id
	id, name := SourceID(stream), SourceGroup(stream, 1)
	if _, node, err := k.srv.parts.journal.Partition(t.Context(), id); node != "n1" || err != nil {
		t.Fatal(node, err)
	}
	begin := kmsg.NewPtrInitProducerIDRequest()
	begin.TransactionalID, begin.TransactionTimeoutMillis = &id, 10_000
	if got := tell[*kmsg.InitProducerIDResponse](t, k, 4, begin); got.ErrorCode != kerr.TransactionalIDAuthorizationFailed.Code {
		t.Errorf("a client begins as the source: %v", kerr.ErrorForCode(got.ErrorCode))
	}
	var who *kmsg.InitProducerIDResponse
	for who = tellInside[*kmsg.InitProducerIDResponse](t, k, 4, begin); who.ErrorCode == kerr.CoordinatorLoadInProgress.Code || who.ErrorCode == kerr.NotCoordinator.Code; {
		who = tellInside[*kmsg.InitProducerIDResponse](t, k, 4, begin)
	}
	commit := func(group string) *kmsg.TxnOffsetCommitRequest {
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = id, group, who.ProducerID, who.ProducerEpoch, -1
		for _, split := range []string{"b/ö", "t"} {
			position, topic, p := "at "+split, kmsg.NewTxnOffsetCommitRequestTopic(), kmsg.NewTxnOffsetCommitRequestTopicPartition()
			topic.Topic, p.Metadata = split, &position
			topic.Partitions = append(topic.Partitions, p)
			req.Topics = append(req.Topics, topic)
		}
		return req
	}
	code := func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }
	if got := code(tell[*kmsg.TxnOffsetCommitResponse](t, k, 5, commit(name))); got != kerr.GroupAuthorizationFailed.Code {
		t.Errorf("a client commits the source's positions: %v", kerr.ErrorForCode(got))
	}
	old := kerr.CoordinatorLoadInProgress.Code // that of another partition than the transaction's
	for old == kerr.CoordinatorLoadInProgress.Code {
		old = code(tellInside[*kmsg.TxnOffsetCommitResponse](t, k, 5, commit(SourceGroup(stream, 0))))
	}
	if old != kerr.ProducerFenced.Code {
		t.Errorf("positions of the round before: %v", kerr.ErrorForCode(old))
	}
	if got := code(tellInside[*kmsg.TxnOffsetCommitResponse](t, k, 5, commit(name))); got != 0 {
		t.Errorf("positions: %v", kerr.ErrorForCode(got))
	}
	end := kmsg.NewPtrEndTxnRequest()
	end.TransactionalID, end.ProducerID, end.ProducerEpoch, end.Commit = id, who.ProducerID, who.ProducerEpoch, true
	if got := tellInside[*kmsg.EndTxnResponse](t, k, 5, end); got.ErrorCode != 0 {
		t.Fatalf("the end: %v", kerr.ErrorForCode(got.ErrorCode))
	}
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
