package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/slowlock"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// producerIDBlock is how many ids a node takes of the cluster's at a time. What is left of them when it ends is lost: there are 2^62.
const producerIDBlock = 1000

// producerIDs gives ids to producers that nobody had before, in the whole cluster.
type producerIDs struct {
	mu        slowlock.Mutex // held while the next block is fetched
	next, end int64
}

func (b *producerIDs) take(ctx context.Context, s *Server) (int64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == b.end {
		res, err := s.proposeOwn(ctx, &internalv1.Command{Op: &internalv1.Command_TakeProducerIds{TakeProducerIds: &internalv1.TakeProducerIds{
			Count: producerIDBlock,
		}}})
		if err != nil {
			return 0, err
		}
		b.next, b.end = res.FirstNumber, res.FirstNumber+producerIDBlock
	}
	b.next++
	return b.next - 1, nil
}

// initProducerID gives a producer the id and epoch by which its batches are known. Java's producers ask for them before they send anything.
func (s *Server) initProducerID(ctx context.Context, c *client, req *kmsg.InitProducerIDRequest) *kmsg.InitProducerIDResponse {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	if req.TransactionalID != nil {
		who, err := s.initTransactional(ctx, c, req)
		if err != nil {
			resp.ErrorCode = codeFor(err, req.Version, 4)
		} else {
			resp.ProducerID, resp.ProducerEpoch = who.ID, who.Epoch
		}
		return resp
	}
	id, err := s.producerIDs.take(ctx, s)
	if err != nil {
		// Clients try again after this one, whatever it was; only few errors are of that kind in all of them.
		resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
		return resp
	}
	resp.ProducerID = id
	return resp
}
