package reading

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/proto/internalv1"
)

// TestLookupBatches starts many lookups while the first one is unanswered, in simulated time.
func TestLookupBatches(t *testing.T) {
	for name, c := range map[string]struct {
		first     time.Duration // until the first lookup is answered
		firstLost bool
		within    time.Duration // the others return
	}{
		"the others wait for the first": {first: batchPatience / 2, within: batchPatience / 2},
		"the first hangs":               {first: time.Hour, firstLost: true, within: batchPatience},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				var sizes []int
				call := func(ctx context.Context, req *internalv1.LookupRequest) (*internalv1.LookupResponse, error) {
					mu.Lock()
					sizes = append(sizes, len(req.Batch))
					mu.Unlock()
					if req.Batch[0].Key[0] == 0 {
						select {
						case <-time.After(c.first):
						case <-ctx.Done():
							return nil, ctx.Err()
						}
					}
					resp := &internalv1.LookupResponse{}
					for _, one := range req.Batch {
						resp.Batch = append(resp.Batch, &internalv1.LookupResponse{Row: one.Key})
					}
					return resp, nil
				}
				lb, began := newLookupBatcher(), time.Now()
				var wg sync.WaitGroup
				for key := range byte(1 + maxBatchLookups + 6) {
					wg.Go(func() {
						got, want := lb.ask(t.Context(), &internalv1.LookupRequest{Key: []byte{key}}, call).GetRow(), []byte{key}
						if key == 0 && c.firstLost {
							want = nil
						}
						if !slices.Equal(got, want) || key > 0 && time.Since(began) > c.within {
							t.Errorf("lookup %d returned %v after %v", key, got, time.Since(began))
						}
					})
					synctest.Wait()
				}
				wg.Wait()
				if slices.Sort(sizes); !slices.Equal(sizes, []int{1, 6, maxBatchLookups}) {
					t.Errorf("the batches have %v lookups", sizes)
				}
			})
		})
	}
}
