// Command segmentio tries segmentio's kafka-go, whose writer knows no transactions.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/millrace/millrace/test/oracles/clients/driver"
)

var (
	broker = os.Args[1]
	client = kafka.Client{Addr: kafka.TCP(broker), Transport: &kafka.Transport{MetadataTTL: 100 * time.Millisecond}}
)

type verb = func(context.Context, driver.Request) (any, error)

func main() {
	driver.Serve(driver.Verbs{Join: join, Answer: map[string]verb{
		"send": send, "read": read,
		"create": create, "grow": grow, "partitions": partitions, "configure": configure, "configs": configs, "groups": groups, "delete": remove,
	}})
}

func send(ctx context.Context, r driver.Request) (any, error) {
	if r.Transaction != "" {
		return nil, errors.ErrUnsupported
	}
	// The default one is shared and knows nothing of topics that were made in the last 6 s.
	transport := &kafka.Transport{}
	defer transport.CloseIdleConnections()
	w := &kafka.Writer{Addr: kafka.TCP(broker), Topic: r.Topic, RequiredAcks: kafka.RequireAll, Balancer: &kafka.Hash{},
		BatchTimeout: 10 * time.Millisecond, Transport: transport}
	defer w.Close()
	if r.Codec != "" {
		if err := w.Compression.UnmarshalText([]byte(r.Codec)); err != nil {
			return nil, err
		}
	}
	var messages []kafka.Message
	for _, k := range r.Records {
		m := kafka.Message{Key: driver.Bytes(k.Key), Value: driver.Bytes(k.Value)}
		if k.Timestamp != 0 {
			m.Time = time.UnixMilli(k.Timestamp)
		}
		for name, value := range k.Headers {
			m.Headers = append(m.Headers, kafka.Header{Key: name, Value: []byte(value)})
		}
		messages = append(messages, m)
	}
	return nil, w.WriteMessages(ctx, messages...)
}

func read(ctx context.Context, r driver.Request) (any, error) {
	if r.Committed {
		return nil, errors.ErrUnsupported // its ReadCommitted returns aborted records and markers too
	}
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{broker}, Topic: r.Topic, MaxBytes: 10 << 20, MaxWait: 100 * time.Millisecond})
	defer reader.Close()
	if r.Time != nil {
		if err := reader.SetOffsetAt(ctx, time.UnixMilli(*r.Time)); err != nil {
			return nil, err
		}
	}
	from, records := reader.Offset(), []driver.Record{}
	for len(records) < r.Count {
		m, err := reader.ReadMessage(ctx)
		if err != nil {
			return nil, fmt.Errorf("%w after %d of %d records", err, len(records), r.Count)
		}
		records = append(records, received(m))
	}
	return map[string]any{"records": records, "from": from}, nil
}

func received(m kafka.Message) driver.Record {
	headers := map[string]string{}
	for _, h := range m.Headers {
		headers[h.Key] = string(h.Value)
	}
	return driver.Record{Offset: m.Offset, Timestamp: m.Time.UnixMilli(), Headers: headers, Key: driver.Text(m.Key), Value: driver.Text(m.Value)}
}

func join(ctx context.Context, r driver.Request, emit func([]driver.Record)) error {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{broker}, Topic: r.Topic, GroupID: r.Group, StartOffset: kafka.FirstOffset,
		MaxWait: 100 * time.Millisecond, SessionTimeout: 6 * time.Second, HeartbeatInterval: 500 * time.Millisecond})
	defer reader.Close()
	for {
		m, err := reader.FetchMessage(ctx)
		if err != nil {
			return err
		}
		if err := reader.CommitMessages(ctx, m); err == nil {
			emit([]driver.Record{received(m)})
		}
	}
}

func create(ctx context.Context, r driver.Request) (any, error) {
	topic := kafka.TopicConfig{Topic: r.Topic, NumPartitions: int(r.Partitions), ReplicationFactor: -1}
	for name, value := range r.Configs {
		topic.ConfigEntries = append(topic.ConfigEntries, kafka.ConfigEntry{ConfigName: name, ConfigValue: value})
	}
	answer, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{topic}})
	if err != nil {
		return nil, err
	}
	return nil, answer.Errors[r.Topic]
}

func grow(ctx context.Context, r driver.Request) (any, error) {
	answer, err := client.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{
		Topics: []kafka.TopicPartitionsConfig{{Name: r.Topic, Count: r.Partitions}}})
	if err != nil {
		return nil, err
	}
	return nil, answer.Errors[r.Topic]
}

func partitions(ctx context.Context, r driver.Request) (any, error) {
	topics, err := client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{r.Topic}})
	if err != nil {
		return nil, err
	}
	return map[string]any{"partitions": len(topics.Topics[0].Partitions)}, nil
}

func configure(ctx context.Context, r driver.Request) (any, error) {
	change := kafka.IncrementalAlterConfigsRequestResource{ResourceType: kafka.ResourceTypeTopic, ResourceName: r.Topic}
	for name, value := range r.Configs {
		change.Configs = append(change.Configs, kafka.IncrementalAlterConfigsRequestConfig{Name: name, Value: value})
	}
	answer, err := client.IncrementalAlterConfigs(ctx, &kafka.IncrementalAlterConfigsRequest{
		Resources: []kafka.IncrementalAlterConfigsRequestResource{change}})
	if err != nil {
		return nil, err
	}
	return nil, answer.Resources[0].Error
}

func configs(ctx context.Context, r driver.Request) (any, error) {
	answer, err := client.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{{ResourceType: kafka.ResourceTypeTopic, ResourceName: r.Topic}}})
	if err != nil {
		return nil, err
	}
	configs := map[string]string{}
	for _, e := range answer.Resources[0].ConfigEntries {
		configs[e.ConfigName] = e.ConfigValue
	}
	return map[string]any{"configs": configs}, answer.Resources[0].Error
}

func groups(ctx context.Context, _ driver.Request) (any, error) {
	answer, err := client.ListGroups(ctx, &kafka.ListGroupsRequest{})
	if err != nil {
		return nil, err
	}
	groups := []string{}
	for _, g := range answer.Groups {
		groups = append(groups, g.GroupID)
	}
	return map[string]any{"groups": groups}, answer.Error
}

func remove(ctx context.Context, r driver.Request) (any, error) {
	answer, err := client.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{r.Topic}})
	if err != nil {
		return nil, err
	}
	return nil, answer.Errors[r.Topic]
}
