package commits

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// TestClaim: claims go to the partitions of their facts, with a batch for each tick as of which some are known.
func TestClaim(t *testing.T) {
	st := &internalv1.ClusterState{PartitionCount: 4}
	s := New(Deps{State: func() *internalv1.ClusterState { return st }, Propose: func(_ context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
		def := cmd.GetCreateStream().Def
		def.Stream.Id = 9
		st = &internalv1.ClusterState{PartitionCount: 4, Streams: []*internalv1.StreamDef{def}}
		return &internalv1.CommandResult{}, nil
	}})
	if w, err := s.claim(t.Context(), nil); w != nil || err != nil || len(st.Streams) > 0 {
		t.Errorf("no claims: %v, %v", w, err)
	}
	claims := []Claim{{Fact: 1, Since: 30}, {Fact: 5, Since: 20}, {Fact: 9, Since: 30}, {Fact: 5, Breaks: true}, {Fact: 2, Breaks: true}}
	writes, err := s.claim(t.Context(), claims)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, w := range writes {
		for _, b := range w.Batches {
			got = append(got, fmt.Sprintf("%d/%d: %v", w.Partition, w.Log, *b.Claims))
		}
	}
	const want = "1/9: {0 [] [5]}, 1/9: {20 [5] []}, 1/9: {30 [1 9] []}, 2/9: {0 [] [2]}"
	if s := strings.Join(got, ", "); s != want {
		t.Errorf("%s\nwant %s", s, want)
	}
	st = &internalv1.ClusterState{Streams: []*internalv1.StreamDef{{Stream: &streamv1.Stream{Name: internaltable.Claims}}}}
	s.Propose = func(context.Context, *internalv1.Command) (*internalv1.CommandResult, error) { return nil, nil }
	if _, err := s.claim(t.Context(), claims); fault.KindOf(err) != fault.Exists {
		t.Errorf("a user has a stream of that name: %v", err)
	}
}
