package simulation

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaOperations use streams as topics.
var kafkaOperations = []operation{
	{
		name: "produce", weight: 6, run: produce,
		draw: func(g *generator) string { return fmt.Sprintf("into=%s rows=%d", g.pick(stream), 1+g.IntN(g.rows)) },
	},
	{
		name: "kafka-transaction", weight: 5, run: kafkaTransaction,
		draw: func(g *generator) string {
			return fmt.Sprintf("into=%s rows=%d commit=%v%s", g.pick(stream), 1+g.IntN(g.rows), g.chance(75), g.maybe("and", stream))
		},
	},
	{
		name: "consume", weight: 3, run: consume,
		draw: func(g *generator) string { return fmt.Sprintf("of=%s rewind=%v", g.pick(stream), g.chance(20)) },
	},
}

// consumerGroup is the group that reads a stream.
type consumerGroup struct {
	name, topic string
	consumed    int64 // its committed offsets follow the rows up to this id
}

// partitionCount returns the number of partitions of a topic, from a node that knows all that the model contains.
func (w *world) partitionCount(topic string) int { return len(w.query("SHOW PARTITIONS " + topic)) }

// byPartition divides rows as Kafka's default partitioner does.
func (w *world) byPartition(topic string, rows []row) map[int32][]row {
	batches, n := map[int32][]row{}, w.partitionCount(topic)
	partitioner := kgo.StickyKeyPartitioner(nil).ForTopic(topic)
	for _, r := range rows {
		p := int32(partitioner.Partition(&kgo.Record{Key: kafkaKey(r)}, n))
		batches[p] = append(batches[p], r)
	}
	return batches
}

// sequenceErrors make an idempotent producer register again. Its batch may or may not be stored.
var sequenceErrors = []error{kerr.OutOfOrderSequenceNumber, kerr.UnknownProducerID, kerr.InvalidProducerEpoch}

func produce(w *world, s Step) {
	o, k := w.arg("into"), &w.kafka
	topic := w.qualified(o)
	batches := w.byPartition(topic, w.newRows(o, s.number("rows")))
	var acknowledged, unknown []row
	finish := w.disturb(nil)
	for _, partition := range slices.Sorted(maps.Keys(batches)) {
		if k.idempotent == nil {
			k.idempotent = k.newProducer(nil)
		}
		err := k.produce(k.idempotent, topic, partition, batches[partition])
		if w.tolerateKafka(err, sequenceErrors...); err == nil {
			acknowledged = append(acknowledged, batches[partition]...)
		} else {
			k.idempotent, unknown = nil, append(unknown, batches[partition]...)
		}
	}
	finish()
	if len(unknown) > 0 {
		o.rows = slices.Concat(o.rows, acknowledged)
		w.resolveRows(o, unknown)
		return
	}
	w.awaitRows(o, acknowledged)
}

// abortErrors report that the coordinator has aborted a transaction, for example after its timeout.
var abortErrors = append([]error{kerr.InvalidTxnState, kerr.ProducerFenced, kerr.TransactionAbortable}, sequenceErrors...)

func kafkaTransaction(w *world, s Step) {
	k, id := &w.kafka, "transactional"
	written := map[*object][]row{w.arg("into"): nil}
	if other := w.find(s.text("and")); other != nil {
		written[other] = nil
	}
	type batch struct {
		topic     string
		partition int32
		rows      []row
	}
	var batches []batch
	for _, o := range w.all(stream) {
		if _, ok := written[o]; ok {
			written[o] = w.newRows(o, s.number("rows"))
			for partition, rows := range w.byPartition(w.qualified(o), written[o]) {
				batches = append(batches, batch{w.qualified(o), partition, rows})
			}
		}
	}

	p := k.newProducer(&id)
	readers := w.strictReaders()
	defer closeAll(readers)
	finish := w.disturb(nil)
	var err error
	for i := 0; i < len(batches) && err == nil; i++ {
		b := batches[i]
		add := &kmsg.AddPartitionsToTxnRequest{
			TransactionalID: id, ProducerID: p.id, ProducerEpoch: p.epoch, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: b.topic, Partitions: []int32{b.partition}}},
		}
		_, err = toCoordinator(k, transactionCoordinator, id, add, func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
		if err == nil {
			err = k.produce(p, b.topic, b.partition, b.rows)
		}
	}
	commit := err == nil && s.flag("commit")
	if err == nil {
		end := &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
		_, err = toCoordinator(k, transactionCoordinator, id, end, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	}
	finish()
	if w.tolerateKafka(err, abortErrors...); err != nil {
		k.newProducer(&id)
		w.settle()
		changed := map[*object][]row{}
		for o, rows := range written {
			changed[o] = slices.Concat(o.rows, rows)
		}
		commit = commit && w.resolveAtomic(changed)
	} else if o := w.arg("into"); commit && len(written) == 1 { // the markers may not be written yet
		before := o.rows
		o.rows = slices.Concat(before, written[o])
		w.checkStrictly(readers, o)
		o.rows = before
	}
	for o, rows := range written {
		if !commit {
			rows = nil
		}
		w.awaitRows(o, rows)
	}
}

// consume reads a stream from its group's offsets with read_committed, and commits the new offsets.
func consume(w *world, s Step) {
	o, k := w.arg("of"), &w.kafka
	topic := w.qualified(o)
	if o.group.topic != topic {
		o.group = consumerGroup{name: fmt.Sprintf("group%d", w.position.Load()), topic: topic}
	} else if s.flag("rewind") {
		w.do("ALTER CONSUMER GROUP %s RESET OFFSETS TO EARLIEST", o.group.name)
		o.group.consumed = 0
	}
	fetch := &kmsg.OffsetFetchRequest{Group: o.group.name, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic}}}
	for p := range w.partitionCount(topic) {
		fetch.Topics[0].Partitions = append(fetch.Topics[0].Partitions, int32(p))
	}
	defer w.disturb(nil)()
	committed, err := toCoordinator(k, groupCoordinator, o.group.name, fetch, func(r *kmsg.OffsetFetchResponse) int16 { return r.ErrorCode })
	w.tolerateKafka(err)

	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Topics = o.group.name, []kmsg.OffsetCommitRequestTopic{{Topic: topic}}
	want := after(w.current(o), o.group.consumed)
	w.eventually("consumer", func() string { // the marker of an aborted transaction may still be on its way
		var got []row
		commit.Topics[0].Partitions = nil
		for _, p := range committed.Topics[0].Partitions {
			rows, next := k.readFrom(topic, p.Partition, p.Offset)
			got = append(got, rows...)
			commit.Topics[0].Partitions = append(commit.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p.Partition, Offset: next, LeaderEpoch: -1})
		}
		if text := compare(got, want, want); text != "" {
			return o.handle + ": " + text
		}
		return ""
	})
	_, err = toCoordinator(k, groupCoordinator, o.group.name, commit, func(r *kmsg.OffsetCommitResponse) int16 {
		for _, p := range r.Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return p.ErrorCode
			}
		}
		return 0
	})
	w.tolerateKafka(err)
	o.group.consumed = w.lastID.Load()
}

// readFrom returns the committed rows of a partition from an offset on, or from its start if that is later, and the offset that follows them.
func (k *kafkaClient) readFrom(topic string, partition int32, offset int64) (rows []row, next int64) {
	const earliest, readCommitted = -2, 1
	list := kmsg.NewPtrListOffsetsRequest()
	list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
		{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: earliest},
	}}}
	k.w.tolerateKafka(k.retry("ListOffsets", func() error {
		resp, err := toLeader[*kmsg.ListOffsetsResponse](k, topic, partition, list)
		if err != nil {
			return err
		}
		next = max(offset, resp.Topics[0].Partitions[0].Offset)
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}))
	for more := true; more; {
		req := kmsg.NewPtrFetchRequest()
		req.IsolationLevel = readCommitted
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{
			{Partition: partition, CurrentLeaderEpoch: -1, FetchOffset: next, LogStartOffset: -1, PartitionMaxBytes: 1 << 20},
		}}}
		k.w.tolerateKafka(k.retry(fmt.Sprintf("Fetch %s/%d at %d", topic, partition, next), func() error {
			resp, err := toLeader[*kmsg.FetchResponse](k, topic, partition, req)
			if err != nil {
				return err
			}
			if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
				return err
			}
			options := kgo.ProcessFetchPartitionOpts{Offset: next, IsolationLevel: kgo.ReadCommitted(), Topic: topic, Partition: partition}
			fetched, end := kgo.ProcessFetchPartition(options, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
			if fetched.Err != nil {
				return fetched.Err
			}
			for _, record := range fetched.Records {
				r, err := rowOfJSON(record.Value)
				k.w.tolerateKafka(err)
				rows = append(rows, r)
			}
			more, next = end > next && end < fetched.LastStableOffset, end
			return nil
		}))
	}
	return rows, next
}
