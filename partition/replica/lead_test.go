package replica

import (
	"testing"

	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestStalled: a primary that refuses appends, as a member was silent, looks at it again though nothing else is to be done: the member may have
// answered what it was asked when the primary began, which brings no new entry.
func TestStalled(t *testing.T) {
	r := New(0, "a", 1, &Options{MinInSync: 1}, nil, 16)
	r.member.role, r.member.cfg = RolePrimary, &internalv1.PartitionConfig{InSync: []string{"a"}}
	r.peers.established, r.peers.stalled = true, true
	if r.Sequencer().Refusal() == nil || !r.NeedsTime() {
		t.Fatalf("refusal: %v, looked at again: %v", r.Sequencer().Refusal(), r.NeedsTime())
	}
	r.Elapse(0)
	if r.Sequencer().Refusal() != nil || r.NeedsTime() {
		t.Errorf("refusal: %v, looked at again: %v", r.Sequencer().Refusal(), r.NeedsTime())
	}
}

// A batch that was rejected before the replica became the primary still precedes its producer's later batches.
func TestRejectedBatchesSurviveRoleChanges(t *testing.T) {
	r := testReplica("b", "a", "b")
	request := func(sequence int32) *Request {
		h, err := logformat.KafkaHeader(batchtest.Kafka(7, 0, sequence, 0, "v"))
		if err != nil {
			t.Fatal(err)
		}
		h.Stream = 1
		return &Request{Header: h}
	}
	r.Sequencer().Append(0, request(0))
	r.Apply(0, r.Catalog(), &internalv1.PartitionConfig{Epoch: 3, Primary: "b", Replicas: []string{"b"}, InSync: []string{"b"}})
	if r.Role() != RolePrimary || !r.seq.rejected.precedes(request(1)) {
		t.Errorf("the %v has forgotten the rejected batch", r.Role())
	}
}
