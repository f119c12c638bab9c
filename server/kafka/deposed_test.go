package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A consumer whose position came from a newer primary may reach the old one. Only a node that can confirm its leadership makes it reset.
func TestCutOffPrimaryDoesNotResetConsumers(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	topic := k.srv.view.topics().byName["t"]
	c := k.dial(t)
	fetch := func() int16 {
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes = 100, 1<<20
		wanted := kmsg.NewFetchRequestTopic()
		wanted.Topic, wanted.TopicID, wanted.Partitions = "t", topic.id, []kmsg.FetchRequestTopicPartition{p}
		req := kmsg.NewPtrFetchRequest()
		req.SessionEpoch, req.MaxBytes, req.MaxWaitMillis, req.MinBytes, req.Topics = -1, 1<<20, 60_000, 1, []kmsg.FetchRequestTopic{wanted}
		return ask[*kmsg.FetchResponse](t, c, req).Topics[0].Partitions[0].ErrorCode
	}
	if code := fetch(); code != kerr.OffsetOutOfRange.Code {
		t.Errorf("a fetch beyond the end has the code %d", code)
	}
	if _, end, code := k.srv.parts.offsets.epochEnd(t.Context(), topic, 0, -1, 1000); end != -1 || code != 0 {
		t.Errorf("an unknown epoch ends at %d, with the code %d", end, code)
	}
	k.cutOff.Store(true)
	if code := fetch(); code != kerr.NotLeaderForPartition.Code {
		t.Errorf("cut off, a fetch beyond the end has the code %d", code)
	}
	if _, _, code := k.srv.parts.offsets.epochEnd(t.Context(), topic, 0, -1, 1000); code != kerr.NotLeaderForPartition.Code {
		t.Errorf("cut off, an unknown epoch has the code %d", code)
	}
	if code := k.srv.parts.groups.fetchOffsets(t.Context(), nil, kmsg.OffsetFetchRequestGroup{Group: "g"}, 8, false).ErrorCode; code != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("cut off, a group's offsets have the code %d", code)
	}
}
