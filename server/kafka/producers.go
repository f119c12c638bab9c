package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/slowlock"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// producerIDBlock is how many ids a node takes of the cluster's at a time. What is left of them when it ends is lost: there are 2^62.
const producerIDBlock = 1000

// producerIDs allocates producer IDs that are unique in the cluster.
type producerIDs struct {
	proposer *proposer

	mu        slowlock.Mutex // held while the next block is fetched
	next, end int64
}

func (b *producerIDs) take(ctx context.Context) (int64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == b.end {
		res, err := b.proposer.proposeOwn(ctx, &internalv1.Command{Op: &internalv1.Command_TakeProducerIds{TakeProducerIds: &internalv1.TakeProducerIds{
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

// describeProducers lists the producers that a partition tracks, and their open transactions.
func (s *produceService) describeProducers(_ context.Context, c *client, req *kmsg.DescribeProducersRequest) *kmsg.DescribeProducersResponse {
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	catalog := s.view.topics()
	for _, t := range req.Topics {
		r := kmsg.NewDescribeProducersResponseTopic()
		r.Topic = t.Topic
		topic := catalog.byName[t.Topic]
		refused := c.checkTopic(topic, t.Topic)
		for _, i := range t.Partitions {
			p := kmsg.NewDescribeProducersResponseTopicPartition()
			p.Partition = i
			if refused != nil {
				p.ErrorCode, p.ErrorMessage = adminError(refused)
				r.Partitions = append(r.Partitions, p)
				continue
			}
			if topic == nil || !topic.has(i) {
				p.ErrorCode = kerr.UnknownTopicOrPartition.Code
				r.Partitions = append(r.Partitions, p)
				continue
			}
			at, stream := topic.place(int(i))
			all, err := s.logs.Reader().Producers(at, stream)
			if err != nil {
				text := err.Error()
				p.ErrorCode, p.ErrorMessage = errorCode(err), &text
			}
			for _, of := range all {
				p.ActiveProducers = append(p.ActiveProducers, activeProducer(of))
			}
			r.Partitions = append(r.Partitions, p)
		}
		resp.Topics = append(resp.Topics, r)
	}
	return resp
}

func activeProducer(of partition.ProducerState) kmsg.DescribeProducersResponseTopicPartitionActiveProducer {
	p := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
	p.ProducerID, p.ProducerEpoch, p.LastSequence = of.ProducerID, int32(of.Epoch), of.LastSequence
	p.LastTimestamp, p.CoordinatorEpoch = of.LastTimestamp, of.CoordinatorEpoch
	if of.Open {
		p.CurrentTxnStartOffset = int64(of.First)
	}
	return p
}
