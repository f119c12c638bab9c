package commits

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A node that has not yet applied the creation of an internal stream must return a retryable error. Otherwise a transaction would be visible in part.
func TestLateNode(t *testing.T) {
	st := &internalv1.ClusterState{PartitionCount: 2, Partitions: make([]*internalv1.PartitionConfig, 2), Index: 5}
	ctx, cancel := context.WithCancel(t.Context())
	s := New(Deps{
		State: func() *internalv1.ClusterState { return st }, Newest: func() ids.Tick { return 1 },
		Changed: func() <-chan struct{} { cancel(); return nil }, // the response arrives, but the state does not
		Propose: func(context.Context, *internalv1.Command) (*internalv1.CommandResult, error) {
			return &internalv1.CommandResult{Index: 6}, nil
		},
	})
	if _, err := s.PrepareEnds(ctx, 2, Ends{0: {1}, 1: {1}}); !fault.Retryable(err) {
		t.Errorf("a producer's transaction: %v", err)
	}
	if _, err := s.Commit(ctx, 0, []Write{{Log: 1}, {Partition: 1, Log: 1}}); !fault.Retryable(err) {
		t.Errorf("a change of several tables: %v", err)
	}
}

// Only a name conflict is a permanent error when the internal stream is created.
func TestEndsRefused(t *testing.T) {
	for what, c := range map[string]struct {
		err   error
		again bool
	}{
		"no answer in time":  {context.DeadlineExceeded, true},
		"the caller is gone": {context.Canceled, true},
		"no leader":          {fault.New(fault.Unavailable, "no leader"), true},
		"the name is taken":  {fault.New(fault.Exists, "the name is taken"), false},
	} {
		s := New(Deps{
			State:   func() *internalv1.ClusterState { return &internalv1.ClusterState{} },
			Newest:  func() ids.Tick { return 1 },
			Propose: func(context.Context, *internalv1.Command) (*internalv1.CommandResult, error) { return nil, c.err },
		})
		_, err := s.PrepareEnds(t.Context(), 2, Ends{0: {1}, 1: {1}})
		if err == nil || fault.Retryable(err) != c.again {
			t.Errorf("%s: %v, want one that can be retried: %v", what, err, c.again)
		}
		if wait := time.Until(s.ends.until); (wait > endsSoon) == c.again {
			t.Errorf("%s: asked again after %v", what, wait)
		}
	}
}
