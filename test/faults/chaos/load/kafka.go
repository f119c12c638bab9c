package load

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/faults/chaos/check"
)

// Clients of Kafka's protocol: idempotent producers write to one topic, and the members of a group copy it to another, records and the group's
// offsets in one transaction. Whatever is done to the cluster, the copy has each record once.
const (
	kafkaTopic, kafkaCopy, kafkaCopiers = "kafka", "kafka.copy", "copiers"
	// kafkaPartitions are more than the cluster has, so that some share one.
	kafkaPartitions = 12
	kafkaProducers  = 2
	kafkaMembers    = 3
)

// kafkaClient returns a client that goes on for as long as a fault may last.
func (l *Load) kafkaClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(l.kafkaOptions(options...)...)
}

func (l *Load) kafkaOptions(more ...kgo.Opt) []kgo.Opt {
	var seeds []string
	for _, n := range l.c.Nodes() {
		seeds = append(seeds, n.Kafka())
	}
	return append([]kgo.Opt{
		kgo.Rack([]string{"", "z0", "z1", "z2"}[rand.IntN(4)]),
		kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(100 * time.Millisecond), kgo.MetadataMaxAge(5 * time.Second), kgo.RetryTimeout(sendPatience),
		kgo.RequestRetries(1 << 20), kgo.UnknownTopicRetries(-1), kgo.RequestTimeoutOverhead(5 * time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50*time.Millisecond + rand.N(100*time.Millisecond) }),
	}, more...)
}

func (l *Load) setupKafka(ctx context.Context) error {
	c, err := l.kafkaClient()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, topic := range []string{kafkaTopic, kafkaCopy} {
		for {
			_, err := kadm.NewClient(c).CreateTopic(ctx, kafkaPartitions, -1, nil, topic)
			if err == nil || errors.Is(err, kerr.TopicAlreadyExists) { // by an attempt whose answer was lost
				break
			}
			if !kerr.IsRetriable(err) || ctx.Err() != nil {
				return fmt.Errorf("topic %s: %w", topic, err)
			}
			sleep(ctx, 100*time.Millisecond)
		}
	}
	return nil
}

// produceKafka sends the events of one producer. Now and then it gives up its client in the middle of it all, as produce does.
func (l *Load) produceKafka(ctx context.Context, id uint32) {
	for seq := uint32(0); ctx.Err() == nil; {
		c, err := l.kafkaClient(kgo.DefaultProduceTopic(kafkaTopic), kgo.ProducerLinger(rand.N(5*time.Millisecond)))
		if err != nil {
			l.f.Add("recovery", "a client of Kafka's protocol: %v", err)
			return
		}
		until := time.Now().Add(10*time.Second + rand.N(30*time.Second))
		for ; ctx.Err() == nil && time.Now().Before(until); seq++ {
			e := check.Event{Producer: id, Seq: seq}
			l.Kafka.Sent(e)
			c.Produce(context.WithoutCancel(ctx), kgo.KeySliceRecord([]byte(e.Key()), e.JSON()), func(r *kgo.Record, err error) {
				if err != nil {
					l.Kafka.GaveUp(e)
					l.failures.add("kafka send: " + kafkaReason(err))
					return
				}
				l.Kafka.Acked(check.Record{Partition: uint32(r.Partition), Offset: uint64(r.Offset), Event: e}, 0)
			})
			sleep(ctx, time.Second/time.Duration(l.cfg.Rate))
		}
		if ctx.Err() != nil || rand.IntN(2) == 0 {
			done, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishPatience)
			if err := c.Flush(done); err != nil {
				l.failures.add("kafka flush: " + kafkaReason(err))
			}
			cancel()
		}
		c.Close()
	}
}

// stuckAfter is when a copier's session must have ended. It lasts up to a minute, and then waits for the results of its records.
const stuckAfter = 4 * time.Minute

// copyKafka is a member of the group that copies the topic.
func (l *Load) copyKafka(ctx context.Context, id int) {
	for ctx.Err() == nil {
		log := &clientLog{}
		s, err := kgo.NewGroupTransactSession(l.kafkaOptions(append(copyOptions(id), kgo.ConsumerGroup(kafkaCopiers), kgo.WithLogger(log),
			kgo.ConsumeTopics(kafkaTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(500*time.Millisecond),
			kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond))...)...)
		if err != nil {
			l.f.Add("recovery", "a client of Kafka's protocol: %v", err)
			return
		}
		until, cancel := context.WithTimeout(ctx, 10*time.Second+rand.N(50*time.Second))
		// A member that is stuck still sends heartbeats, so it keeps its partitions and the copy never ends.
		stuck := time.AfterFunc(stuckAfter, func() {
			l.f.Add("recovery", "copier-%d is stuck after %v; its client's log ends:\n%s", id, stuckAfter, log)
		})
		err = l.copySession(until, s)
		stuck.Stop()
		cancel()
		if err != nil && ctx.Err() == nil {
			l.failures.add("kafka transaction: " + kafkaReason(err))
			sleep(ctx, 100*time.Millisecond)
		}
		s.Close()
	}
}

// copySession copies until ctx ends, or a transaction can't go on. What it leaves open its successor ends.
func (l *Load) copySession(ctx context.Context, s *kgo.GroupTransactSession) error {
	for ctx.Err() == nil {
		fetches := s.PollRecords(ctx, maxCopied)
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			return err
		}
		produced := copyRecords(ctx, s.Client(), fetches.RecordsAll()) == nil
		if _, err := s.End(ctx, kgo.TransactionEndTry(produced)); err != nil {
			return err
		}
	}
	return nil
}

// maxCopied bounds the records of a transaction, so that they fit in one batch of 1 MB; see copyOptions.
const maxCopied = 5000

// copyOptions configure the producer of a copier. Manual flushing gives a transaction one batch per partition, which avoids a defect of franz-go 1.22.
// If a partition's first batch fails while its second one waits for an AddPartitionsToTxn request that also fails, the client resumes at the second
// batch (kgo's undoStagedBatches). It never resends or fails the first one, and ignores the responses to all later ones.
func copyOptions(id int) []kgo.Opt {
	return []kgo.Opt{kgo.TransactionalID(fmt.Sprint("copier-", id)), kgo.TransactionTimeout(20 * time.Second), kgo.DefaultProduceTopic(kafkaCopy), kgo.ManualFlushing()}
}

// copyRecords produces copies of records, and returns the first error. It waits for all results even after ctx has ended, so that stuckAfter
// exposes a node that never gives a final response.
func copyRecords(ctx context.Context, c *kgo.Client, records iter.Seq[*kgo.Record]) error {
	promise := kgo.AbortingFirstErrPromise(c)
	for r := range records {
		c.Produce(ctx, &kgo.Record{Key: r.Key, Value: r.Value}, promise.Promise())
	}
	if err := c.Flush(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	return promise.Err()
}

// followKafka reads both topics from their beginning, again and again.
func (l *Load) followKafka(ctx context.Context) {
	for life := 0; ctx.Err() == nil; life++ {
		name := fmt.Sprint("Kafka's reader ", life)
		saw, topic := l.Kafka.Poll(name, nil).Saw, kafkaTopic
		if life%2 == 1 {
			saw, topic = l.Copied.Reader(name), kafkaCopy
		}
		until, cancel := context.WithTimeout(ctx, 5*time.Second+rand.N(20*time.Second))
		if err := l.readKafka(until, topic, nil, saw); err != nil && until.Err() == nil {
			l.failures.add("kafka read: " + kafkaReason(err))
		}
		cancel()
	}
}

// readKafka gives saw the committed records of a topic, from the first on, until it has passed all ends; with none, until ctx ends.
func (l *Load) readKafka(ctx context.Context, topic string, ends map[int32]int64, saw func(check.Record)) error {
	c, err := l.kafkaClient(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.KeepControlRecords(), kgo.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		return err
	}
	defer c.Close()
	for ends == nil || len(ends) > 0 {
		fetches := c.PollFetches(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		fetches.EachError(func(_ string, p int32, err error) { l.failures.add("kafka fetch: " + kafkaReason(err)) })
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
			if r.Attrs.IsControl() {
				return
			}
			e, err := check.ParseEvent(r.Value)
			if err != nil {
				l.f.Add("phantom", "topic %s, partition %d, offset %d: %v", topic, r.Partition, r.Offset, err)
				return
			}
			saw(check.Record{Partition: uint32(r.Partition), Offset: uint64(r.Offset), Event: e})
		})
	}
	return nil
}

// AwaitCopied waits until the group has copied all there is and no transaction is open, and returns what isn't so in the end.
func (l *Load) AwaitCopied(ctx context.Context, patience time.Duration) string {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := l.kafkaClient()
	if err != nil {
		return err.Error()
	}
	defer c.Close()
	for {
		why := copied(ctx, kadm.NewClient(c))
		if why == "" || ctx.Err() != nil {
			return why
		}
		sleep(ctx, 200*time.Millisecond)
	}
}

func copied(ctx context.Context, admin *kadm.Client) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	ends, err := admin.ListEndOffsets(ctx, kafkaTopic, kafkaCopy)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		return fmt.Sprintf("the ends of Kafka's topics: %v", err)
	}
	stable, err := admin.ListCommittedOffsets(ctx, kafkaCopy)
	if err == nil {
		err = stable.Error()
	}
	if err != nil {
		return fmt.Sprintf("the stable ends of Kafka's topics: %v", err)
	}
	group, err := admin.FetchOffsets(ctx, kafkaCopiers)
	if err != nil {
		return fmt.Sprintf("the offsets of Kafka's group: %v", err)
	}
	why := ""
	ends.Each(func(o kadm.ListedOffset) {
		switch done, _ := group.Lookup(o.Topic, o.Partition); {
		case o.Topic == kafkaTopic && done.At < o.Offset:
			why = fmt.Sprintf("Kafka's group has copied partition %d up to %d of %d", o.Partition, done.At, o.Offset)
		case o.Topic == kafkaCopy:
			if s, _ := stable.Lookup(o.Topic, o.Partition); s.Offset < o.Offset {
				why = fmt.Sprintf("a transaction is open in partition %d of %s since offset %d of %d", o.Partition, o.Topic, s.Offset, o.Offset)
			}
		}
	})
	return why
}

// JudgeKafka reads both topics as they are and compares them with what was told of them.
func (l *Load) JudgeKafka(ctx context.Context, who string, patience time.Duration) string {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	logs := map[string]map[uint32][]check.Record{}
	for _, topic := range []string{kafkaTopic, kafkaCopy} {
		log, err := l.readTopic(ctx, topic)
		if err != nil {
			return fmt.Sprintf("topic %s%s: %v", topic, who, err)
		}
		logs[topic] = log
	}
	l.Kafka.Final("Kafka's topic"+who, logs[kafkaTopic])
	l.Copied.Final("Kafka's topics"+who, logs[kafkaTopic], logs[kafkaCopy])
	return ""
}

func (l *Load) readTopic(ctx context.Context, topic string) (map[uint32][]check.Record, error) {
	c, err := l.kafkaClient()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	listed, err := kadm.NewClient(c).ListEndOffsets(ctx, topic)
	if err == nil {
		err = listed.Error()
	}
	if err != nil {
		return nil, err
	}
	ends := map[int32]int64{}
	listed.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			ends[o.Partition] = o.Offset
		}
	})
	log := map[uint32][]check.Record{}
	return log, l.readKafka(ctx, topic, ends, func(r check.Record) { log[r.Partition] = append(log[r.Partition], r) })
}

// kafkaReason is an error in a few words, to count by.
func kafkaReason(err error) string {
	var known *kerr.Error
	switch {
	case errors.As(err, &known):
		return known.Message
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return "no answer in time"
	case errors.Is(err, kgo.ErrClientClosed):
		return "client closed"
	}
	return "other"
}
