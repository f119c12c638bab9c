package fetch

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// movedNode is a node whose partitions 0 and 1 have moved to one other broker.
type movedNode struct {
	Node
	leader kmsg.FetchResponseBroker
}

func (n movedNode) OtherLeader(_ string, _ [16]byte, index int32) (kmsg.FetchResponseBroker, int32, bool) {
	return n.leader, 9, index < 2
}

// A client decodes the leader of each partition that has moved, and finds that broker's address once.
func TestResponseNamesLeaders(t *testing.T) {
	const version = 16 // the first with the addresses of brokers
	for _, rack := range []*string{nil, kmsg.StringPtr("east")} {
		node := movedNode{leader: kmsg.FetchResponseBroker{NodeID: 2, Host: "other", Port: 9092, Rack: rack}}
		r := &Response{FetchResponse: &kmsg.FetchResponse{Version: version}}
		for i := range int32(3) {
			p := &fetched{wanted: &wanted{index: i}, code: kerr.NotLeaderForPartition.Code, leader: -1, leaderEpoch: -1}
			r.addLeader(node, p)
			r.parts = append(r.parts, p)
		}
		buffers, _ := r.AppendParts(nil)
		got := kmsg.FetchResponse{Version: version}
		if err := got.ReadFrom(bytes.Join(buffers, nil)); err != nil {
			t.Fatal(err)
		}
		if len(got.Brokers) != 1 || !reflect.DeepEqual(got.Brokers[0], node.leader) {
			t.Errorf("got brokers %+v, want only %+v", got.Brokers, node.leader)
		}
		for i, want := range [][2]int32{{2, 9}, {2, 9}, {-1, -1}} {
			if l := got.Topics[0].Partitions[i].CurrentLeader; [2]int32{l.LeaderID, l.LeaderEpoch} != want {
				t.Errorf("partition %d has leader %+v, want %v", i, l, want)
			}
		}
	}
}
