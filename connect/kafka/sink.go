package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// sink are the options of a sink that writes to a topic.
var sink = slices.Concat([]connect.Option{
	{Name: "topic", Required: true, Help: "the topic to write to, which is created if it does not exist: topic = '...'"},
	{Name: "partitions", Kind: connect.Number, Help: "the number of partitions if the topic is created; by default, the Kafka cluster's default"},
	{Name: "progress", Default: "_millrace_sinks", Help: "a compacted topic that stores the last tick that each sink has written"},
}, connect.MessageOptions, protobufOptions)

const (
	// transactionTime is the longest that brokers take unless told otherwise. A new writer ends the transaction of an old one at once.
	transactionTime = 15 * time.Minute
	// defaultBatchBytes is the limit for a topic whose max.message.bytes is unknown. batchOverhead is reserved for the headers of a batch and a record.
	defaultBatchBytes, batchOverhead = 1_000_000, 512
	// maxBatchBytes bounds a batch, whatever the topic accepts.
	maxBatchBytes = 16 << 20
)

// writer writes a view's changes to a topic. Each commit is one transaction, with a record in the progress topic that names its tick.
type writer struct {
	connect.SinkSpec
	topic    *topic
	notes    string // the progress topic
	encoder  *connect.Encoder
	protobuf *protobufValues // nil: the values are JSON

	producer    *kgo.Client // nil until the first transaction
	recordBytes int         // the limit for one record
	notice      string      // set by Check
	unplaced    bool        // the topic has records, but the progress topic has no tick of this sink
	index       *index      // nil outside a comparison
}

// note is the value of a sink's record in the progress topic. Its key is the sink's id.
type note struct {
	Tick  uint64 `json:"tick"`
	Epoch int64  `json:"epoch"`
	Name  string `json:"sink"`
	Topic string `json:"topic"`
}

func openSink(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	w := &writer{SinkSpec: spec, notes: spec.Options.Text("progress"), encoder: connect.NewEncoder(spec)}
	if spec.Options.Text("topic") == w.notes {
		return nil, &connect.OptionError{Option: "topic", Message: "topic \"" + w.notes + "\" stores the progress of sinks", Hint: "specify another topic"}
	}
	var err error
	if w.protobuf, err = newProtobufValues(spec); err != nil {
		return nil, err
	}
	if w.topic, err = openTopic(spec.Options); err != nil {
		return nil, err
	}
	return w, nil
}

// startProducer creates the producer with the topic's size limit, so that a row above the limit becomes a dead letter instead of failing every transaction.
func (w *writer) startProducer(ctx context.Context) (err error) {
	limit, err := strconv.Atoi(w.topic.configs(ctx)["max.message.bytes"])
	if err != nil {
		limit = defaultBatchBytes
	}
	limit = min(max(limit, 2*batchOverhead), maxBatchBytes)
	w.producer, err = dial(w.Options, w.producerOptions(limit)...)
	return err
}

// producerOptions configures the producer for batches of up to limit bytes.
func (w *writer) producerOptions(limit int) []kgo.Opt {
	w.recordBytes = limit - batchOverhead
	batchBytes := func(topic string) int32 {
		if topic == w.topic.name {
			return int32(limit)
		}
		return defaultBatchBytes
	}
	return []kgo.Opt{
		kgo.TransactionalID("millrace/" + w.ID), kgo.TransactionTimeout(transactionTime), kgo.ManualFlushing(), kgo.MaxBufferedRecords(roundRecords),
		kgo.RecordPartitioner(partitioner{kgo.UniformBytesPartitioner(64<<10, true, true, nil), w.notes}), kgo.ProducerBatchMaxBytesFn(batchBytes),
		kgo.UnknownTopicRetries(2), kgo.RecordRetries(30), // a delivery timeout would count from the records' own time
	}
}

// partitioner brings all that a progress topic has to its first partition, in case it was made with more: what a sink has noted has to be found again.
type partitioner struct {
	kgo.Partitioner
	notes string
}

func (p partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	if topic == p.notes {
		return kgo.ManualPartitioner().ForTopic(topic) // records say 0
	}
	return p.Partitioner.ForTopic(topic)
}

// Close implements connect.Sink.
func (w *writer) Close() error {
	if w.producer != nil {
		w.producer.Close()
	}
	w.topic.client.Close()
	return nil
}

// Check implements connect.Sink.
func (w *writer) Check(ctx context.Context) error {
	configs := w.topic.configs(ctx)
	if w.Mirrors() && w.settings() != nil && strings.Contains(configs["cleanup.policy"], "delete") && configs["retention.ms"] != "-1" {
		w.notice = fmt.Sprintf("topic %q deletes old records, so it loses the rows that do not change; cleanup.policy = compact keeps them", w.topic.name)
	}
	if len(w.Key) == 0 && strings.Contains(configs["cleanup.policy"], "compact") {
		return &connect.OptionError{Option: "topic", Message: "topic \"" + w.topic.name + "\" is compacted, but the rows have no key", Hint: "name another topic, or set the option key"}
	}
	if err := w.protobuf.register(ctx); err != nil {
		return err
	}
	if err := w.make(ctx, true, w.topic.name, int32(w.Options.Int("partitions")), w.settings()); err != nil {
		return err
	}
	return w.make(ctx, true, w.notes, 1, noteSettings)
}

// Notice implements connect.Noticer.
func (w *writer) Notice() string { return w.notice }

// settings are those of the topic if it is made: where records have keys the newest of each counts.
func (w *writer) settings() map[string]*string {
	if len(w.Key) == 0 || w.Options.Text("envelope") != "upsert" {
		return nil
	}
	return map[string]*string{"cleanup.policy": kadm.StringPtr("compact")}
}

// noteSettings let the progress topic stay small: it is read whenever a writer begins.
var noteSettings = map[string]*string{
	"cleanup.policy": kadm.StringPtr("compact"), "segment.ms": kadm.StringPtr("3600000"), "segment.bytes": kadm.StringPtr("16777216"),
}

// make makes a topic unless it is there; dry only asks whether that could be done.
func (w *writer) make(ctx context.Context, dry bool, topic string, partitions int32, settings map[string]*string) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	there, err := w.topic.admin.ListTopics(ctx, topic)
	if err != nil {
		return explain(err, w.Options)
	}
	if there.Has(topic) {
		return nil
	}
	if partitions == 0 {
		partitions = -1 // the cluster's default
	}
	call := w.topic.admin.CreateTopics
	if dry {
		call = w.topic.admin.ValidateCreateTopics
	}
	made, err := call(ctx, partitions, -1, settings, topic)
	if err == nil {
		err = made[topic].Err
	}
	switch {
	case errors.Is(err, kerr.TopicAlreadyExists):
		return nil
	case errors.Is(err, kerr.InvalidTopicException), errors.Is(err, kerr.InvalidPartitions), errors.Is(err, kerr.InvalidReplicationFactor), errors.Is(err, kerr.InvalidConfig):
		return &connect.OptionError{Option: "topic", Message: `could not create topic "` + topic + `": ` + err.Error() + " " + made[topic].ErrMessage}
	}
	return explain(err, w.Options)
}

// Position implements connect.Sink. From here on a writer from before can't commit any more, and what it hadn't committed is gone.
func (w *writer) Position(ctx context.Context) (tick uint64, kept bool, err error) {
	if err := w.make(ctx, false, w.topic.name, int32(w.Options.Int("partitions")), w.settings()); err != nil {
		return 0, true, err
	}
	if err := w.make(ctx, false, w.notes, 1, noteSettings); err != nil {
		return 0, true, err
	}
	// A record of its own tells where the topic ended when no older writer could add to it any more.
	mark := &kgo.Record{Topic: w.notes, Key: []byte(w.ID + "/begun"), Value: w.note(0)}
	if err := w.commit(ctx, func(send func(*kgo.Record)) error { send(mark); return nil }); err != nil {
		return 0, true, err
	}
	if tick, err = w.storedTick(ctx, mark); err != nil || tick > 0 {
		return tick, true, err
	}
	// If the topic has records all the same, the progress topic may have been deleted. The node's own progress then avoids writing everything again.
	first, ends, err := w.topic.extent(ctx)
	if missing := new(connect.OptionError); errors.As(err, &missing) {
		return 0, true, fault.New(fault.Unavailable, "topic %q was created, but not all brokers know it yet", w.topic.name)
	}
	w.unplaced = !maps.Equal(first, ends)
	return 0, !w.unplaced, err
}

// storedTick reads the progress topic up to the mark, and returns the tick of this sink, or 0.
func (w *writer) storedTick(ctx context.Context, mark *kgo.Record) (tick uint64, err error) {
	cl, err := dial(w.Options, kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{w.notes: {mark.Partition: kgo.NewOffset().AtStart()}}))
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	for {
		wait, cancel := context.WithTimeout(ctx, indexPatience)
		fetches := cl.PollFetches(wait)
		cancel()
		if err := fetches.Err(); errors.Is(err, context.DeadlineExceeded) {
			return 0, connect.Outage(err, "topic %q cannot be read to its end; another sink's transaction may be open, which ends within %v", w.notes, transactionTime)
		} else if err != nil {
			return 0, explain(err, w.Options)
		}
		for r := range fetches.RecordsAll() {
			if string(r.Key) == w.ID {
				var n note
				if err := json.Unmarshal(r.Value, &n); err != nil && r.Value != nil {
					return 0, fault.Wrap(fault.Corrupted, err, "the record at offset %d of topic %q is not the progress of a sink", r.Offset, w.notes)
				}
				tick = n.Tick
			}
			if r.Offset >= mark.Offset {
				return tick, nil
			}
		}
	}
}

// Identity implements connect.Identified.
func (w *writer) Identity(ctx context.Context) (string, error) {
	id, _, err := w.topic.id(ctx)
	return id, err
}

// Filled implements connect.Identified. Writing all rows again does no harm.
func (w *writer) Filled(context.Context) (bool, error) { return false, nil }

func (w *writer) note(tick uint64) []byte {
	text, _ := json.Marshal(note{Tick: tick, Epoch: w.Epoch, Name: w.Name, Topic: w.topic.name}) // it has no value that can't be written
	return text
}

// Write implements connect.Sink.
func (w *writer) Write(ctx context.Context, c *connect.Commit) error {
	if w.unplaced && c.Previous > w.Created {
		w.Warn("topic %q has lost the sink's position, so the sink continues after tick %d and may repeat its last commits", w.notes, c.Previous)
	}
	w.unplaced = false
	if err := w.protobuf.register(ctx); err != nil {
		return err
	}
	var extra map[string][16]byte
	var err error
	if w.index = nil; c.Resync {
		extra, err = w.extraKeys(ctx, c)
	} else if c.Replaces() {
		err = connect.ErrCantReplace
	}
	if err != nil {
		return err
	}
	return w.commit(ctx, func(send func(*kgo.Record)) error {
		for key := range extra {
			send(&kgo.Record{Topic: w.topic.name, Key: []byte(key), Headers: []kgo.RecordHeader{{Key: "tick", Value: strconv.AppendUint(nil, c.Tick, 10)}}})
		}
		for ch, err := range c.Changes {
			if err != nil {
				return err
			}
			m, refusal := w.message(ch)
			r := &kgo.Record{Topic: w.topic.name, Key: m.Key, Value: m.Value, Timestamp: time.UnixMicro(int64(ch.Tick))}
			size := len(m.Key) + len(m.Value)
			for _, h := range m.Headers {
				r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Name, Value: h.Value})
				size += len(h.Name) + len(h.Value)
			}
			if size > w.recordBytes {
				refusal = fault.New(fault.TooLarge, "the record has %d bytes, but the topic accepts %d; raise its max.message.bytes", size, w.recordBytes)
			}
			if refusal != nil {
				if err := c.Refuse(ch, refusal); err != nil {
					return err
				}
				continue
			}
			send(r)
		}
		send(&kgo.Record{Topic: w.notes, Key: []byte(w.ID), Value: w.note(c.Tick)})
		return nil
	})
}

// Drop implements connect.Dropper: the progress topic forgets the sink.
func (w *writer) Drop(ctx context.Context) error {
	return w.commit(ctx, func(send func(*kgo.Record)) error {
		send(&kgo.Record{Topic: w.notes, Key: []byte(w.ID)})
		send(&kgo.Record{Topic: w.notes, Key: []byte(w.ID + "/begun")})
		return nil
	})
}

// commit brings records to the cluster in one transaction. After an error the writer is of no more use: whether they are there is told by the next one's
// Position.
func (w *writer) commit(ctx context.Context, produce func(send func(*kgo.Record)) error) error {
	if w.producer == nil {
		if err := w.startProducer(ctx); err != nil {
			return err
		}
	}
	if err := w.producer.BeginTransaction(); err != nil {
		return w.fenced(err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	out := &rounds{ctx: ctx, fail: cancel, producer: w.producer, limit: w.recordBytes}
	if err := produce(out.add); err != nil {
		cancel(err)
	}
	err := out.finish()
	if err == nil {
		err = w.producer.EndTransaction(ctx, kgo.TryCommit)
	} else {
		w.abort(ctx)
	}
	return w.fenced(err)
}

// abort ends a failed transaction. Left open, it would block all read_committed consumers of the topic until the next writer starts, which a paused sink
// never does. If the broker is unreachable, the transaction's timeout ends it.
func (w *writer) abort(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dialWithin)
	defer cancel()
	err := w.producer.AbortBufferedRecords(ctx)
	if err == nil {
		err = w.producer.EndTransaction(ctx, kgo.TryAbort)
	}
	if err != nil {
		w.Log.Debug("cannot abort a Kafka transaction; the sink's next writer will", "error", err)
	}
}

// fenced explains an error of a transaction.
func (w *writer) fenced(err error) error {
	switch {
	case errors.Is(err, kerr.InvalidProducerEpoch), errors.Is(err, kerr.ProducerFenced):
		return fault.Wrap(fault.Unavailable, err, "another writer of this sink has taken over")
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return fault.Wrap(fault.Invalid, err, "Kafka does not allow this user to use transactional IDs that begin with millrace/")
	case errors.Is(err, kerr.InvalidTransactionTimeout):
		return fault.Wrap(fault.Invalid, err, "Kafka's transaction.max.timeout.ms is less than %v", transactionTime)
	}
	return explain(err, w.Options)
}
