package kafka

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/kafka/share"
)

// shareTimeout bounds the wait of a request for the state of a partition.
const shareTimeout = 10 * time.Second

// shareFetchService delivers the records of the partitions that this node leads to the members of share groups, and applies their acknowledgements.
type shareFetchService struct {
	view   *clusterView
	queues *queues.Service
	memory responseMemory

	sessions share.Sessions
}

// responseMemory bounds the records in unsent responses; see fetch.Service.
type responseMemory interface {
	Reserve(ctx context.Context, most int64) int64
	Free(bytes int64)
}

// shareRequest is a ShareFetch, or a ShareAcknowledge in that form, while it is served.
type shareRequest struct {
	*client
	service *shareFetchService
	req     *kmsg.ShareFetchRequest
	session *share.Session
	lease   uint64
	parts   map[share.Partition]*kmsg.ShareFetchResponseTopicPartition
	stored  map[share.Partition]queues.Pending // the acknowledgements that have been applied
	leaders leaders
	lockUs  int64  // the lock timeout of a SQL queue, or 0
	free    func() // returns the memory of the records; may be nil
}

// shareResponse holds its share of the memory for responses until it has been sent.
type shareResponse struct {
	*kmsg.ShareFetchResponse
	free func()
}

func (r *shareResponse) AppendParts(dst []byte) (net.Buffers, func()) {
	return net.Buffers{r.AppendTo(dst)}, r.free
}

func (s *shareFetchService) shareFetch(ctx context.Context, c *client, req *kmsg.ShareFetchRequest) *shareResponse {
	return s.serveShare(ctx, c, req, true)
}

// serveShare applies the acknowledgements of a request and, with fetches, updates its session and acquires records.
func (s *shareFetchService) serveShare(ctx context.Context, c *client, req *kmsg.ShareFetchRequest, fetches bool) *shareResponse {
	resp := req.ResponseKind().(*kmsg.ShareFetchResponse)
	r := &shareRequest{
		client: c, service: s, req: req, leaders: leaders{view: s.view},
		parts: map[share.Partition]*kmsg.ShareFetchResponseTopicPartition{}, stored: map[share.Partition]queues.Pending{},
	}
	if resp.ErrorCode, resp.ErrorMessage = codeAndText(r.begin(ctx, fetches)); resp.ErrorCode != 0 {
		return &shareResponse{resp, nil}
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			at := share.Partition{Topic: t.TopicID, Index: p.Partition}
			if r.acknowledge(at, p.AcknowledgementBatches); fetches {
				r.addToSession(at)
			}
		}
	}
	for _, t := range req.ForgottenTopicsData {
		for _, i := range t.Partitions {
			delete(r.session.Partitions, share.Partition{Topic: t.TopicID, Index: i})
		}
	}
	if req.ShareSessionEpoch == share.Closes {
		s.endShareSession(r.session, ledger.Leave)
	} else if fetches && !req.IsRenewAck && req.MaxRecords > 0 {
		r.acquire(ctx)
	}
	r.respond(ctx, resp)
	return &shareResponse{resp, r.free}
}

// begin validates the request, and finds its session.
func (r *shareRequest) begin(ctx context.Context, fetches bool) error {
	key := share.SessionKey{Group: deref(r.req.GroupID), Member: deref(r.req.MemberID), Role: r.is.Role}
	opens := r.req.ShareSessionEpoch == share.Opens
	switch {
	case key.Group == "" || key.Member == "" || !isShareName(key.Group) || !isShareName(key.Member):
		return refuse(kerr.InvalidRequest, "The request needs a group ID and a member ID of at most %d bytes.", maxShareName)
	case opens && !fetches:
		return kerr.InvalidShareSessionEpoch
	}
	topics, known := r.view.topics(), !opens
	for _, t := range r.req.Topics {
		if opens && slices.ContainsFunc(t.Partitions, func(p kmsg.ShareFetchRequestTopicPartition) bool { return len(p.AcknowledgementBatches) > 0 }) {
			return refuse(kerr.InvalidRequest, "A request that opens a share session cannot acknowledge records.")
		}
		known = known && topics.subscriptions()[key.Group][topics.byID[t.TopicID]].def != nil
	}
	if !known { // the coordinator may just have added or reset a subscription
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = r.view.Sync(ctx) // otherwise the partitions report errors that the client retries
	}
	session, err := r.service.sessions.Use(key, r.turn, r.req.ShareSessionEpoch)
	r.session, r.lease = session, queues.MemberLease(key.Member, key.Role)
	return orNil(err)
}

// endShareSession makes the records that a member still holds available to the others.
func (s *shareFetchService) endShareSession(session *share.Session, how ledger.Action) {
	for id := range session.Acquired {
		s.queues.Abandon(id, queues.MemberLease(session.Member, session.Role), how)
	}
}

// endShareSessions ends the sessions of the closed connection with a turn. stopping means that the server, and not the client, has closed it.
func (s *shareFetchService) endShareSessions(turn uint64, stopping bool) {
	how := ledger.Vanish
	if stopping {
		how = ledger.Return
	}
	for _, session := range s.sessions.Disconnect(turn) {
		s.endShareSession(session, how)
	}
}

// part returns the response for a partition.
func (r *shareRequest) part(at share.Partition) *kmsg.ShareFetchResponseTopicPartition {
	if r.parts[at] == nil {
		r.parts[at] = &kmsg.ShareFetchResponseTopicPartition{
			Partition: at.Index, Records: []byte{}, CurrentLeader: kmsg.ShareFetchResponseTopicPartitionCurrentLeader{LeaderID: -1, LeaderEpoch: -1},
		}
	}
	return r.parts[at]
}

// shardOf authorizes the use of a partition, and returns its shard.
func (r *shareRequest) shardOf(at share.Partition) (id queues.ShardID, err error) {
	topics := r.view.topics()
	t := topics.byID[at.Topic]
	sub, subscribed := topics.subscriptions()[r.session.Group][t]
	switch {
	case t == nil:
		return id, kerr.UnknownTopicID
	case !r.mayFetch(t, ""), subscribed && r.checkSubscription(sub) != nil:
		return id, kerr.TopicAuthorizationFailed
	case !t.has(at.Index) || !subscribed:
		return id, kerr.UnknownTopicOrPartition
	}
	r.lockUs = max(r.lockUs, sub.def.Options.GetLockTimeoutUs())
	return queues.ShardID{Queue: sub.def.Id, Partition: uint32(at.Index), Redriven: sub.redriven}, nil
}

// failure converts an error of a partition, and directs the client to the leader if that is another node.
func (r *shareRequest) failure(at share.Partition, err error) (int16, *string) {
	switch {
	case fault.HasReason(err, queues.ReasonStaleReceipt):
		err = kerr.InvalidRecordState
	case fault.Retryable(err):
		leader := &r.part(at).CurrentLeader
		leader.LeaderID, leader.LeaderEpoch = r.leaders.of("", at.Topic, at.Index)
		err = kerr.NotLeaderForPartition
	}
	return codeAndText(err)
}

// addToSession adds a partition that exists, which bounds the session.
func (r *shareRequest) addToSession(at share.Partition) {
	if t := r.view.topics().byID[at.Topic]; t != nil && t.has(at.Index) {
		r.session.Partitions[at] = true
		return
	}
	_, err := r.shardOf(at)
	r.part(at).ErrorCode, r.part(at).ErrorMessage = codeAndText(err)
}

func (r *shareRequest) acknowledge(at share.Partition, batches []share.Acknowledgement) {
	p := r.part(at)
	if len(batches) == 0 {
		return
	}
	id, refused := r.shardOf(at)
	outcomes, err := share.Outcomes(batches, r.lease, r.req.IsRenewAck)
	if renews, _ := r.view.topics().stored(&shareRenewSetting, r.session.Group); strings.EqualFold(renews, "false") &&
		slices.ContainsFunc(outcomes, func(o ledger.Outcome) bool { return o.Action == ledger.Extend }) {
		err = refuse(kerr.InvalidRecordState, "The group's %s is false.", shareRenewSetting.name)
	}
	if err = cmp.Or(refused, err); err == nil {
		r.stored[at], err = r.apply(id, outcomes)
	}
	if err != nil {
		delete(r.stored, at)
		p.AcknowledgeErrorCode, p.AcknowledgeErrorMessage = r.failure(at, err)
	}
}

// apply applies acknowledgements. As Kafka does, it ignores those below the partition's start offset, whose records are finished.
func (r *shareRequest) apply(id queues.ShardID, outcomes []ledger.Outcome) (queues.Pending, error) {
	stored, err := r.service.queues.Apply(id, outcomes)
	if !fault.HasReason(err, queues.ReasonStaleReceipt) {
		return stored, err
	}
	status := r.service.queues.ShardStatus(id)
	if status != nil && uint64(outcomes[len(outcomes)-1].Offset) >= status.Position.Indexed {
		return stored, kerr.InvalidRequest
	}
	return r.service.queues.Apply(id, slices.DeleteFunc(outcomes, func(o ledger.Outcome) bool { return uint64(o.Offset) < status.GetStart() }))
}

// acquire waits until the session's partitions have records or an error, or the request's time is over.
func (r *shareRequest) acquire(ctx context.Context) {
	waiting, cancel := context.WithTimeout(ctx, time.Duration(r.req.MaxWaitMillis)*time.Millisecond)
	defer cancel()
	for {
		partitions, failed := map[queues.ShardID]share.Partition{}, false
		for at := range r.session.Partitions {
			if id, err := r.shardOf(at); err == nil {
				partitions[id] = at
			} else {
				r.part(at).ErrorCode, r.part(at).ErrorMessage = codeAndText(err)
				failed = true
			}
		}
		if r.acquireOnce(ctx, partitions) || failed || waiting.Err() != nil {
			return
		}
		for _, pending := range r.stored {
			pending.Start()
		}
		r.service.queues.Await(waiting, slices.Collect(maps.Keys(partitions)))
		select {
		case <-r.eof: // the records would lose an attempt
			return
		default:
		}
	}
}

// acquireOnce adds the available records to the response, and reports whether it has records or an error.
func (r *shareRequest) acquireOnce(ctx context.Context, partitions map[queues.ShardID]share.Partition) bool {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	granted, used := r.service.memory.Reserve(ctx, min(max(int64(r.req.MaxBytes), 1), queues.ReceiveBytes)), int64(0)
	if granted == 0 {
		return true
	}
	demand := &ledger.Demand{Lease: r.lease, Jobs: min(int(r.req.MaxRecords), queues.MaxReceive), Bytes: int(granted)}
	jobs, failed := r.service.queues.Acquire(ctx, slices.Collect(maps.Keys(partitions)), demand)
	for len(jobs) > 0 {
		id, n := jobs[0].Shard, 1
		for n < len(jobs) && jobs[n].Shard == id {
			n++
		}
		at, epoch := partitions[id], int32(-1)
		if t := r.view.topics().byID[at.Topic]; t != nil {
			_, epoch = t.leader(int(at.Index))
		}
		if err := share.AddRecords(r.part(at), jobs[:n], epoch); err != nil {
			failed[id] = err
		}
		r.session.Acquired[id], used, jobs = true, used+int64(len(r.part(at).Records)), jobs[n:]
	}
	r.service.memory.Free(granted - used)
	r.free = func() { r.service.memory.Free(used) }
	maps.DeleteFunc(failed, func(_ queues.ShardID, err error) bool { return fault.KindOf(err) == fault.Unavailable }) // it is loading
	for id, err := range failed {
		at := partitions[id]
		r.part(at).ErrorCode, r.part(at).ErrorMessage = r.failure(at, err)
	}
	return used > 0 || len(failed) > 0
}

// respond waits until the acknowledgements are durable, and fills in the response.
func (r *shareRequest) respond(ctx context.Context, resp *kmsg.ShareFetchResponse) {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	for _, pending := range r.stored {
		pending.Start()
	}
	positions := map[topicID]int{}
	for at, p := range r.parts {
		if pending, ok := r.stored[at]; ok {
			p.AcknowledgeErrorCode, p.AcknowledgeErrorMessage = r.failure(at, pending.Wait(ctx))
		}
		if _, ok := positions[at.Topic]; !ok {
			positions[at.Topic], resp.Topics = len(resp.Topics), append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: at.Topic})
		}
		t := &resp.Topics[positions[at.Topic]]
		t.Partitions = append(t.Partitions, *p)
	}
	for _, b := range r.leaders.brokers {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{NodeID: b.id, Host: b.host, Port: b.port, Rack: b.rack})
	}
	resp.AcquisitionLockTimeoutMillis = int32(min(cmp.Or(r.lockUs/1000, r.view.topics().number(&shareLockSetting, r.session.Group)), math.MaxInt32))
}
