// Command sarama tries IBM's sarama.
package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/IBM/sarama"

	"github.com/millrace/millrace/test/oracles/clients/driver"
)

var brokers = os.Args[1:2]

type verb = func(context.Context, driver.Request) (any, error)

func main() {
	driver.Serve(driver.Verbs{Join: join, Answer: map[string]verb{
		"send": send, "read": read,
		"create": admin(create), "grow": admin(grow), "partitions": admin(partitions), "configure": admin(configure), "configs": admin(configs),
		"groups": admin(groups), "delete": admin(remove),
	}})
}

func config() *sarama.Config {
	c := sarama.NewConfig()
	c.Version = sarama.V4_0_0_0
	return c
}

func send(_ context.Context, r driver.Request) (any, error) {
	c := config()
	c.Producer.Return.Successes = true
	c.Producer.RequiredAcks = sarama.WaitForAll
	if r.Codec != "" {
		if err := c.Producer.Compression.UnmarshalText([]byte(r.Codec)); err != nil {
			return nil, err
		}
	}
	if r.Transaction != "" {
		c.Producer.Idempotent, c.Net.MaxOpenRequests, c.Producer.Transaction.ID = true, 1, r.Topic
	}
	p, err := sarama.NewSyncProducer(brokers, c)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	if r.Transaction != "" {
		if err := p.BeginTxn(); err != nil {
			return nil, err
		}
	}
	var messages []*sarama.ProducerMessage
	for _, k := range r.Records {
		m := &sarama.ProducerMessage{Topic: r.Topic, Key: bytes(k.Key), Value: bytes(k.Value)}
		if k.Timestamp != 0 {
			m.Timestamp = time.UnixMilli(k.Timestamp)
		}
		for name, value := range k.Headers {
			m.Headers = append(m.Headers, sarama.RecordHeader{Key: []byte(name), Value: []byte(value)})
		}
		messages = append(messages, m)
	}
	if err := p.SendMessages(messages); err != nil || r.Transaction == "" {
		return nil, err
	}
	if r.Transaction == "commit" {
		return nil, p.CommitTxn()
	}
	return nil, p.AbortTxn()
}

func bytes(s *string) sarama.Encoder {
	if s == nil {
		return nil
	}
	return sarama.StringEncoder(*s)
}

func read(ctx context.Context, r driver.Request) (any, error) {
	c := config()
	if r.Committed {
		c.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	client, err := sarama.NewClient(brokers, c)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	from := sarama.OffsetOldest
	if r.Time != nil {
		if from, err = client.GetOffset(r.Topic, 0, *r.Time); err != nil {
			return nil, err
		}
	}
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(r.Topic, 0, from)
	if err != nil {
		return nil, err
	}
	defer partition.Close()
	records := []driver.Record{}
	for len(records) < r.Count {
		select {
		case m := <-partition.Messages():
			records = append(records, received(m))
		case <-ctx.Done():
			return nil, fmt.Errorf("%w after %d of %d records", ctx.Err(), len(records), r.Count)
		}
	}
	return map[string]any{"records": records, "from": from}, nil
}

func received(m *sarama.ConsumerMessage) driver.Record {
	headers := map[string]string{}
	for _, h := range m.Headers {
		headers[string(h.Key)] = string(h.Value)
	}
	return driver.Record{Offset: m.Offset, Timestamp: m.Timestamp.UnixMilli(), Headers: headers,
		Key: driver.Text(m.Key), Value: driver.Text(m.Value)}
}

// member emits what it was given once its offset is committed.
type member func([]driver.Record)

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (emit member) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case m, ok := <-claim.Messages():
			if !ok {
				return nil
			}
			s.MarkMessage(m, "")
			s.Commit()
			emit([]driver.Record{received(m)})
		case <-s.Context().Done():
			return nil
		}
	}
}

func join(ctx context.Context, r driver.Request, emit func([]driver.Record)) error {
	c := config()
	c.Consumer.Offsets.Initial = sarama.OffsetOldest
	c.Consumer.Offsets.AutoCommit.Enable = false
	c.Consumer.Group.Session.Timeout, c.Consumer.Group.Heartbeat.Interval = 6*time.Second, 500*time.Millisecond
	group, err := sarama.NewConsumerGroup(brokers, r.Group, c)
	if err != nil {
		return err
	}
	defer group.Close()
	for ctx.Err() == nil { // each round of the loop is a generation
		if err := group.Consume(ctx, []string{r.Topic}, member(emit)); err != nil {
			return err
		}
	}
	return nil
}

func admin(do func(sarama.ClusterAdmin, driver.Request) (any, error)) verb {
	return func(_ context.Context, r driver.Request) (any, error) {
		a, err := sarama.NewClusterAdmin(brokers, config())
		if err != nil {
			return nil, err
		}
		defer a.Close()
		return do(a, r)
	}
}

func create(a sarama.ClusterAdmin, r driver.Request) (any, error) {
	detail := sarama.TopicDetail{NumPartitions: r.Partitions, ReplicationFactor: -1, ConfigEntries: map[string]*string{}}
	for name, value := range r.Configs {
		detail.ConfigEntries[name] = &value
	}
	return nil, a.CreateTopic(r.Topic, &detail, false)
}

func grow(a sarama.ClusterAdmin, r driver.Request) (any, error) {
	return nil, a.CreatePartitions(r.Topic, r.Partitions, nil, false)
}

func partitions(a sarama.ClusterAdmin, r driver.Request) (any, error) {
	topics, err := a.DescribeTopics([]string{r.Topic})
	if err != nil {
		return nil, err
	}
	return map[string]any{"partitions": len(topics[0].Partitions)}, nil
}

func configure(a sarama.ClusterAdmin, r driver.Request) (any, error) {
	changes := map[string]sarama.IncrementalAlterConfigsEntry{}
	for name, value := range r.Configs {
		changes[name] = sarama.IncrementalAlterConfigsEntry{Operation: sarama.IncrementalAlterConfigsOperationSet, Value: &value}
	}
	return nil, a.IncrementalAlterConfig(sarama.TopicResource, r.Topic, changes, false)
}

func configs(a sarama.ClusterAdmin, r driver.Request) (any, error) {
	entries, err := a.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: r.Topic})
	configs := map[string]string{}
	for _, e := range entries {
		configs[e.Name] = e.Value
	}
	return map[string]any{"configs": configs}, err
}

func groups(a sarama.ClusterAdmin, _ driver.Request) (any, error) {
	groups, err := a.ListConsumerGroups()
	return map[string]any{"groups": slices.Collect(maps.Keys(groups))}, err
}

func remove(a sarama.ClusterAdmin, r driver.Request) (any, error) {
	return nil, a.DeleteTopic(r.Topic)
}
