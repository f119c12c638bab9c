package reading

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// A message between nodes costs several times as much as reading a row, so concurrent lookups share one. A batch collects lookups while the
// previous batch to the same node is unanswered. The other node never waits for a tick or a lock to answer a batch, so a lagging view cannot
// delay the lookups of others. It leaves such a row unanswered, and the caller asks for it alone.

const (
	// maxBatchLookups and maxBatchKeyBytes bound a batch's request. maxLookupBytes bounds its response, apart from the last row.
	maxBatchLookups  = 64
	maxBatchKeyBytes = 1 << 10
	// batchPatience is how long a batch waits for its predecessor, which may be reading from a disk.
	batchPatience = 2 * time.Millisecond
	// batchTimeout is how long a batch waits for its response.
	batchTimeout = 100 * time.Millisecond
)

// lookupBatcher combines the lookups for one node.
type lookupBatcher struct {
	turn chan struct{} // holds a token while a batch is unanswered

	mu   sync.Mutex
	open *lookupBatch // accepts more lookups; may be nil
}

type lookupBatch struct {
	requests  []*internalv1.LookupRequest
	responses []*internalv1.LookupResponse // may be fewer
	done      chan struct{}
}

// lookupCall sends one message, and returns the response.
type lookupCall func(context.Context, *internalv1.LookupRequest) (*internalv1.LookupResponse, error)

func newLookupBatcher() *lookupBatcher { return &lookupBatcher{turn: make(chan struct{}, 1)} }

// batcherOf returns the batcher for a node.
func (ls *lookupStreams) batcherOf(node ids.NodeID) *lookupBatcher {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.batchers == nil {
		ls.batchers = map[ids.NodeID]*lookupBatcher{}
	}
	if ls.batchers[node] == nil {
		ls.batchers[node] = newLookupBatcher()
	}
	return ls.batchers[node]
}

// ask returns the response to a lookup, or nil if there is none. The first caller of a batch sends it, and the others wait for at most
// batchPatience and batchTimeout.
func (lb *lookupBatcher) ask(ctx context.Context, req *internalv1.LookupRequest, call lookupCall) *internalv1.LookupResponse {
	lb.mu.Lock()
	if lb.open == nil || len(lb.open.requests) == maxBatchLookups {
		lb.open = &lookupBatch{done: make(chan struct{})}
	}
	b, at := lb.open, len(lb.open.requests)
	b.requests = append(b.requests, req)
	lb.mu.Unlock()
	if at == 0 {
		lb.send(ctx, b, call)
	}
	if <-b.done; at < len(b.responses) {
		return b.responses[at]
	}
	return nil
}

func (lb *lookupBatcher) send(ctx context.Context, b *lookupBatch, call lookupCall) {
	defer close(b.done)
	if lb.awaitTurn() {
		defer func() { <-lb.turn }()
	}
	lb.mu.Lock()
	if lb.open == b {
		lb.open = nil
	}
	lb.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	resp, _ := call(ctx, &internalv1.LookupRequest{Batch: b.requests}) // each caller then asks alone, which reports the error
	b.responses = resp.GetBatch()
}

// awaitTurn takes the token, unless that needs more than batchPatience.
func (lb *lookupBatcher) awaitTurn() bool {
	select {
	case lb.turn <- struct{}{}:
		return true
	default:
	}
	patience := time.NewTimer(batchPatience)
	defer patience.Stop()
	select {
	case lb.turn <- struct{}{}:
		return true
	case <-patience.C:
		return false
	}
}

// answerBatch answers the first lookups of a batch, as many as fit into a message.
func (pr *Partitions) answerBatch(ctx context.Context, batch []*internalv1.LookupRequest) *internalv1.LookupResponse {
	resp, size := &internalv1.LookupResponse{Batch: make([]*internalv1.LookupResponse, 0, len(batch))}, 0
	for _, req := range batch {
		one := pr.answerLookup(ctx, req, false)
		if resp.Batch, size = append(resp.Batch, one), size+len(one.Row); size > maxLookupBytes {
			break
		}
	}
	return resp
}
