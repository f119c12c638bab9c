package kafka

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/server/kafka/txn"
)

const (
	// The versions of Produce from which on a request has transactional ids, is flexible, makes what it writes to take part in the transaction,
	// and names topics by their ids.
	produceTransactions = 3
	produceFlexible     = 9
	produceJoins        = 12
	produceIDs          = 13
	// maxProduced bounds the partitions of one request.
	maxProduced = 100_000
	// roomWaitMost bounds how long a client may wait for room.
	roomWaitMost = 30 * time.Second
	// rateWaitMost bounds how long one whose role appends too much is kept waiting, with all that comes after by its connection.
	rateWaitMost = 10 * time.Second
)

// produceService checks the batches of Produce requests, and appends them to the logs that this node leads.
type produceService struct {
	ctx         context.Context // has the node's identity, and ends when the server stops
	view        *clusterView
	logs        *partition.Host
	appender    Appender
	participant *participant
	refused     *fault.Counts
	log         *clientLog

	checks chan struct{} // has a token for each batch that is being checked
}

// produced is a Produce request under way.
type produced struct {
	s             *produceService
	who           *client
	version       int16
	transactional string // id; empty: none
	acks          int16
	wait          time.Duration // for room in the logs
	topics        []producedTopic
	size          int64        // of all records
	left          atomic.Int32 // partitions without an answer, and one until all have begun
	done          func()
}

type producedTopic struct {
	name  string
	id    topicID
	parts []producedPart
}

// producedPart is one partition's batch, and what became of it.
type producedPart struct {
	index   int32
	records []byte
	lease   *buffer.Lease // of records, until they have been appended

	topic       *topic // nil: there is none
	err         error
	base, start int64
	appended    int64 // milliseconds, where the topic has the time of appending; else -1
}

// start appends the request's batches. It calls done when each has been refused or is durable.
func (p *produced) start(who *client, done func()) {
	p.who, p.done = who, done
	// This count keeps a batch that finishes early from completing the request before the others have started.
	p.left.Store(1)
	paced := p.s.appender.Throttle(who.ctx, p.size, min(p.wait, rateWaitMost))
	if paced == nil {
		p.joinTogether(who.ctx)
	}
	for t := range p.topics {
		topic := &p.topics[t]
		found := p.s.view.topics().find(topic.name, topic.id)
		refused := who.checkTopic(found, topic.name)
		for i := range topic.parts {
			part := &topic.parts[i]
			part.base, part.start, part.appended, part.topic = -1, -1, -1, found
			p.left.Add(1)
			err := cmp.Or(refused, paced)
			if err == nil {
				err = p.append(who.ctx, part)
			}
			if err != nil {
				p.s.refused.Add(err)
				part.err = err
				p.answered()
			}
		}
	}
	p.answered()
}

func (p *produced) answered() {
	if p.left.Add(-1) == 0 {
		p.done()
	}
}

// parse reads the request. kmsg would make much of a request with many empty lists.
func (p *produced) parse(r *reader) error {
	flexible, partitions := p.version >= produceFlexible, 0
	if p.version >= produceTransactions {
		p.transactional = string(r.string(flexible))
	}
	p.acks = r.int16()
	// An append ends by itself, as replicas that don't answer are given up. What may last is the wait for room: the client isn't read meanwhile, rather
	// than refused. It gives up after as long as it says here, the answer's way included.
	p.wait = min(time.Duration(max(r.int32(), 0))*time.Millisecond/2, roomWaitMost)
	for n := r.length(flexible); n > 0 && !r.short; n-- {
		var t producedTopic
		if p.version >= produceIDs {
			copy(t.id[:], r.next(len(t.id)))
		} else {
			t.name = string(r.string(flexible))
		}
		for n := r.length(flexible); n > 0 && !r.short && partitions <= maxProduced; n-- {
			part := producedPart{index: r.int32()}
			part.records, part.lease = r.records(flexible, p.s.logs.Buffers())
			t.parts, p.size = append(t.parts, part), p.size+int64(len(part.records))
			r.tags(flexible)
			partitions++
		}
		r.tags(flexible)
		p.topics = append(p.topics, t)
		if partitions+len(p.topics) > maxProduced {
			return fault.New(fault.TooLarge, "a Produce request has more than %d partitions", maxProduced)
		}
	}
	r.tags(flexible)
	if r.next(len(r.b) + r.unread); r.short { // trailing bytes are ignored
		return errShort
	}
	return nil
}

// checkWritable returns an error unless the partition exists and accepts records from the client.
func (p *produced) checkWritable(part *producedPart) error {
	t := part.topic
	switch {
	case p.acks < -1 || p.acks > 1:
		return kerr.InvalidRequiredAcks
	case t == nil && p.version >= produceIDs:
		return kerr.UnknownTopicID
	case t == nil || !t.has(part.index):
		return kerr.UnknownTopicOrPartition
	case t.view != 0: // only this protocol has a name for such a log
		return fault.New(fault.Invalid, "topic %q is the changelog of a view and is read-only", t.name).WithReason("INVALID_TOPIC_EXCEPTION")
	}
	if err := catalog.CheckAppend(t.of.state, t.def, catalog.ClientProducer); err != nil {
		return fault.New(fault.Invalid, "%v", err).WithReason("INVALID_TOPIC_EXCEPTION")
	}
	return nil
}

// joinTogether adds all logs of a request to its producer's transaction with one call to the coordinator. If that fails, each batch joins by itself.
func (p *produced) joinTogether(ctx context.Context) {
	if p.transactional == "" {
		return
	}
	var who txn.Producer
	var members []txn.Member
	for t := range p.topics {
		topic := p.s.view.topics().find(p.topics[t].name, p.topics[t].id)
		for _, part := range p.topics[t].parts {
			part.topic = topic
			if len(part.records) < recordbatch.FrameLen || p.who.checkTopic(topic, p.topics[t].name) != nil || p.checkWritable(&part) != nil {
				continue
			}
			head, err := recordbatch.ParseHead(part.records[recordbatch.FrameLen:]) // damaged ones are found later; the coordinator doesn't know their producer
			if err != nil || !head.Transactional() || len(members) > 0 && who != (txn.Producer{ID: head.ProducerID, Epoch: head.ProducerEpoch}) {
				continue
			}
			who = txn.Producer{ID: head.ProducerID, Epoch: head.ProducerEpoch}
			at, stream := topic.place(int(part.index))
			members = append(members, txn.Member{Producer: who.ID, Partition: at, Stream: stream})
		}
	}
	if len(members) > 1 {
		p.s.participant.enterTogether(ctx, p.transactional, who, p.version >= produceJoins, members)
	}
}

// append checks a partition's batch and passes it to the log. It returns an error if the batch is refused before that. Otherwise the log's result completes
// the part. It runs on the connection's goroutine, so a producer's batches reach the log in the order of its requests.
func (p *produced) append(ctx context.Context, part *producedPart) (err error) {
	// A panic must fail only this batch. Nothing above recovers on this goroutine, so it would end the process.
	defer func() {
		if panicked := recover(); panicked != nil {
			err = p.s.log.defect(panicked)
		}
	}()
	t := part.topic
	// This check comes first, because all later steps assume that the topic and the partition exist.
	if err := p.checkWritable(part); err != nil {
		return err
	}
	body, crc, rest, err := recordbatch.Unframe(part.records)
	if err != nil {
		return err
	}
	if len(rest) > 0 {
		return fault.New(fault.Invalid, "partition %d of %q: more than one record batch in a request", part.index, t.name).WithReason("INVALID_RECORD")
	}
	// The size is checked before the contents, so that an oversized batch is never decompressed.
	if size := len(body) + recordbatch.FrameLen; size > p.s.view.maxBatch {
		return fault.New(fault.TooLarge, "a batch of %d bytes exceeds the node's limit of %d bytes, which applies regardless of max.message.bytes", size, p.s.view.maxBatch)
	} else if size > t.maxBatch {
		return fault.New(fault.TooLarge, "a batch of %d bytes is over the limit of topic %q, max.message.bytes=%d", size, t.name, t.maxBatch)
	}
	// The contents are checked before the row guard decodes them, and this pins the Avro schemas that it needs.
	head, width, err := p.s.checkBatch(ctx, t, int(part.index), body)
	if err != nil {
		return err
	}
	at, stream := t.place(int(part.index))
	batch := partition.RecordBatch{Partition: at, Stream: stream, Body: body, Lease: part.lease, CRC: crc, Unpacked: head.Unpacked, Width: uint32(width), Renames: t.def.Renames, Wait: p.wait, Gone: ctx.Done()}
	// Authorization is the last check. All checks precede the transaction, which a refused batch must not join or count against.
	if err := p.checkPolicies(ctx, part, batch); err != nil {
		return err
	}
	rows, err := p.inspectRows(part, &batch)
	if err != nil {
		return err
	}
	if head.Transactional() {
		leave, err := p.s.participant.joinTransaction(ctx, p.version, p.transactional, t, part.index, head)
		if err != nil {
			// The client may send the batch again, so the log must not let the producer's later batches overtake it.
			p.s.logs.Missed(batch)
			return err
		}
		// The membership is held until the batch has its position in the log, so that no marker can come before it.
		defer leave()
		if err := p.s.participant.growTransaction(head, stream); err != nil {
			p.s.logs.Missed(batch)
			return err
		}
	}
	// Searches by time rely on the header's highest timestamp, which some clients set wrongly. Only a checked body may get a new checksum.
	if said, err := recordbatch.ParseHead(body); t.appendTime || err == nil && said.MaxTimestamp != head.MaxTimestamp {
		if t.appendTime {
			part.appended = p.s.logs.Time().UnixMilli()
			head.MaxTimestamp = part.appended
		}
		recordbatch.SetMaxTimestamp(body, head.MaxTimestamp, t.appendTime)
		batch.CRC = recordbatch.Checksum(body)
	}
	done := func(res replica.AppendResult, err error) {
		part.err, part.base = p.widenedError(t, width, err), int64(res.BaseOffset)
		if err == nil {
			if end, err := p.s.logs.End(at, stream); err == nil {
				part.start = int64(end.Start)
			}
			// Only a successful append releases the buffer for reuse. After an error, the garbage collector frees it.
			part.lease.Release()
		}
		// This comes last, because it may hand the part to the goroutine that sends the response.
		p.answered()
	}
	// A client without UPDATE appends synchronously, because the row guard may have to repeat the append.
	if rows != nil {
		done(p.insertRows(ctx, t, rows, batch, head.ProducerID >= 0))
	} else {
		p.s.logs.AppendRecords(batch, done)
	}
	return nil
}

// response tells what became of each batch.
func (p *produced) response() *kmsg.ProduceResponse {
	resp := kmsg.NewPtrProduceResponse()
	resp.Version = p.version
	leaders := leaders{view: p.s.view}
	for _, t := range p.topics {
		out := kmsg.NewProduceResponseTopic()
		out.Topic, out.TopicID = t.name, t.id
		out.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(t.parts))
		for i := range t.parts {
			part, to := &t.parts[i], &out.Partitions[i]
			to.Default()
			to.Partition, to.LogStartOffset, to.LogAppendTime = part.index, part.start, part.appended
			if part.err == nil {
				to.BaseOffset = part.base
				continue
			}
			to.BaseOffset, to.LogAppendTime = -1, -1
			to.ErrorCode = errorCode(part.err)
			text := part.err.Error()
			to.ErrorMessage = &text
			if to.ErrorCode == kerr.NotLeaderForPartition.Code {
				to.CurrentLeader.LeaderID, to.CurrentLeader.LeaderEpoch = leaders.of(t.name, t.id, part.index)
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	for _, m := range leaders.brokers {
		b := kmsg.NewProduceResponseBroker()
		b.NodeID, b.Host, b.Port, b.Rack = m.id, m.host, m.port, m.rack
		resp.Brokers = append(resp.Brokers, b)
	}
	return resp
}

// misplaced tells whether a batch was refused as the partition is elsewhere.
func (p *produced) misplaced() bool {
	for _, t := range p.topics {
		for i := range t.parts {
			if err := t.parts[i].err; err != nil && fault.KindOf(err) != fault.Invalid {
				return true
			}
		}
	}
	return false
}
