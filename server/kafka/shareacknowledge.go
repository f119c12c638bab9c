package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/server/kafka/share"
)

// shareAcknowledge serves the request as a ShareFetch that acquires nothing.
func (s *shareFetchService) shareAcknowledge(ctx context.Context, c *client, req *kmsg.ShareAcknowledgeRequest) *kmsg.ShareAcknowledgeResponse {
	fetch := &kmsg.ShareFetchRequest{GroupID: req.GroupID, MemberID: req.MemberID, ShareSessionEpoch: req.ShareSessionEpoch, IsRenewAck: req.IsRenewAck}
	for _, t := range req.Topics {
		ft := kmsg.ShareFetchRequestTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			fp := kmsg.ShareFetchRequestTopicPartition{Partition: p.Partition}
			for _, b := range p.AcknowledgementBatches {
				fp.AcknowledgementBatches = append(fp.AcknowledgementBatches, share.Acknowledgement(b))
			}
			ft.Partitions = append(ft.Partitions, fp)
		}
		fetch.Topics = append(fetch.Topics, ft)
	}
	served, resp := s.serveShare(ctx, c, fetch, false), req.ResponseKind().(*kmsg.ShareAcknowledgeResponse)
	resp.ErrorCode, resp.ErrorMessage, resp.AcquisitionLockTimeoutMillis = served.ErrorCode, served.ErrorMessage, served.AcquisitionLockTimeoutMillis
	for _, t := range served.Topics {
		rt := kmsg.ShareAcknowledgeResponseTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			rt.Partitions = append(rt.Partitions, kmsg.ShareAcknowledgeResponseTopicPartition{
				Partition: p.Partition, ErrorCode: p.AcknowledgeErrorCode, ErrorMessage: p.AcknowledgeErrorMessage,
				CurrentLeader: kmsg.ShareAcknowledgeResponseTopicPartitionCurrentLeader(p.CurrentLeader),
			})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	for _, e := range served.NodeEndpoints {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint(e))
	}
	return resp
}
