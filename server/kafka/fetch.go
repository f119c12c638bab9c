package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/fetch"
)

func (s *services) fetch(ctx context.Context, c *client, req *kmsg.FetchRequest) *fetch.Response {
	return s.fetches.Fetch(ctx, &c.fetches, c, req)
}

// MayRead implements fetch.Client.
func (c *client) MayRead(name string, id topicID) bool {
	return c.mayFetch(c.view.topics().find(name, id), name)
}

// mayFetch authorizes reading the records of a topic, and reports that to the audit log.
func (c *client) mayFetch(t *topic, name string) bool {
	allowed := c.checkTopic(t, name) == nil
	if allowed && t != nil && c.view.Policy().AuditsReads() {
		c.audit.Read(c.is.Identity, t.name)
	}
	return allowed
}

// fetchNode implements fetch.Node.
type fetchNode struct{ view *clusterView }

func (n fetchNode) Topic(name string, id topicID) fetch.Topic {
	if t := n.view.topics().find(name, id); t != nil {
		return fetchTopic{t}
	}
	return nil
}

func (n fetchNode) OtherLeader(name string, id topicID, index int32) (leader kmsg.FetchResponseBroker, epoch int32, ok bool) {
	found := leaders{view: n.view}
	if _, epoch = found.of(name, id, index); len(found.brokers) == 0 {
		return leader, epoch, false
	}
	b := found.brokers[0]
	return kmsg.FetchResponseBroker{NodeID: b.id, Host: b.host, Port: b.port, Rack: b.rack}, epoch, true
}

func (n fetchNode) Zone() string { return n.view.member().GetZone() }

func (n fetchNode) ConfirmLeadership(ctx context.Context) bool { return n.view.confirmLeadership(ctx) }

func (fetchNode) ReadErrorCode(err error) int16 { return readCode(err) }

// fetchTopic implements fetch.Topic. It is a single pointer, so that converting it to the interface does not allocate.
type fetchTopic struct{ t *topic }

func (f fetchTopic) Has(index int32) bool { return f.t.has(index) }

func (f fetchTopic) Place(index int32) (ids.PartitionID, ids.StreamID) { return f.t.place(int(index)) }

func (f fetchTopic) Replicas(index int32) (*internalv1.PartitionConfig, map[ids.NodeID]*internalv1.Member) {
	return f.t.config(int(index)), f.t.of.brokers
}

func (f fetchTopic) HoldsOffsets() bool { return f.t.groupOffsets }

func (f fetchTopic) Body(index int32, b *logformat.Batch) ([]byte, uint32, bool, error) {
	return bodyOf(f.t, int(index), b)
}
