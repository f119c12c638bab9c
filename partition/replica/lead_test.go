package replica

import (
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestStalled: a primary that refuses appends, as a member was silent, looks at it again though nothing else is to be done: the member may have
// answered what it was asked when the primary began, which brings no new entry.
func TestStalled(t *testing.T) {
	r := New(0, "a", 1, &Options{MinInSync: 1}, nil, 16)
	r.role, r.cfg = RolePrimary, &internalv1.PartitionConfig{InSync: []string{"a"}}
	r.primary.established, r.primary.stalled = true, true
	if r.Refusal() == nil || !r.NeedsTime() {
		t.Fatalf("refusal: %v, looked at again: %v", r.Refusal(), r.NeedsTime())
	}
	r.Elapse(0)
	if r.Refusal() != nil || r.NeedsTime() {
		t.Errorf("refusal: %v, looked at again: %v", r.Refusal(), r.NeedsTime())
	}
}
