package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareQueue is a topic with a share group of the same name.
type shareQueue struct {
	broker, name string
	producer     *kgo.Client
}

func newShareQueue(ctx context.Context, broker, name string) (shareQueue, error) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.DefaultProduceTopic(name), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(16<<10)) // the default of Kafka's Java producer
	if err == nil {
		context.AfterFunc(ctx, producer.Close)
	}
	return shareQueue{broker, name, producer}, err
}

func shareGroupsOf(broker string) func(context.Context, string) (jobQueue, error) {
	return func(ctx context.Context, name string) (jobQueue, error) {
		q, err := newShareQueue(ctx, broker, name)
		if err != nil {
			return nil, err
		}
		if _, err := kadm.NewClient(q.producer).CreateTopic(ctx, 1, 1, nil, name); err != nil {
			return nil, err
		}
		resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
		}}}).RequestWith(ctx, q.producer)
		if err != nil {
			return nil, err
		}
		return q, kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
}

func (q shareQueue) send(ctx context.Context, jobs [][]byte) error {
	records := make([]*kgo.Record, len(jobs))
	for i, job := range jobs {
		records[i] = kgo.SliceRecord(job)
	}
	return q.producer.ProduceSync(ctx, records...).FirstErr()
}

func (q shareQueue) work(ctx context.Context, prefetch int, done *atomic.Int64) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(q.broker), kgo.ShareGroup(q.name), kgo.ConsumeTopics(q.name), kgo.ShareMaxRecords(int32(prefetch)),
		kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		fetches := c.PollFetches(ctx)
		fetches.EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckAccept) })
		if err := cmp.Or(fetches.Err(), c.FlushAcks(ctx)); err != nil {
			return err
		}
		done.Add(int64(fetches.NumRecords()))
	}
}

// sqlQueue has a Kafka producer, and workers that use PostgreSQL's protocol.
type sqlQueue struct {
	shareQueue
	url string
}

func sqlQueuesOf(c *nodes) func(context.Context, string) (jobQueue, error) {
	return func(ctx context.Context, name string) (jobQueue, error) {
		if _, err := c.client.Exec(ctx, fmt.Sprintf("CREATE STREAM %s (ts BIGINT, host TEXT, ms BIGINT, msg TEXT); CREATE QUEUE %[1]s_queue ON %[1]s", name)); err != nil {
			return nil, err
		}
		q, err := newShareQueue(ctx, c.procs[0].kafka, name)
		return sqlQueue{q, "postgres://admin@" + c.procs[0].pg + "/millrace"}, err
	}
}

func (q sqlQueue) work(ctx context.Context, prefetch int, done *atomic.Int64) error {
	conn, err := pgconn.Connect(ctx, q.url)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	receive := fmt.Sprintf("RECEIVE %d FROM %s_queue WAIT '1 minute'", prefetch, q.name)
	for {
		results, err := conn.Exec(ctx, receive).ReadAll()
		if err != nil {
			return err
		}
		var receipts []string
		for _, job := range results[0].Rows {
			receipts = append(receipts, string(job[len(job)-1]))
		}
		if len(receipts) == 0 {
			continue
		}
		if err := conn.Exec(ctx, "ACKNOWLEDGE '"+strings.Join(receipts, "', '")+"'").Close(); err != nil {
			return err
		}
		done.Add(int64(len(receipts)))
	}
}

// quorumQueue is a queue of RabbitMQ.
type quorumQueue struct {
	url, name string
	producer  *amqp.Channel
}

func dialAMQP(ctx context.Context, url string) (*amqp.Channel, error) {
	conn, err := amqp.Dial(url)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	return conn.Channel()
}

func quorumQueuesOf(url string) func(context.Context, string) (jobQueue, error) {
	return func(ctx context.Context, name string) (jobQueue, error) {
		producer, err := dialAMQP(ctx, url)
		if err != nil {
			return nil, err
		}
		_, err = producer.QueueDeclare(name, true, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
		return quorumQueue{url, name, producer}, cmp.Or(err, producer.Confirm(false))
	}
}

func (q quorumQueue) send(ctx context.Context, jobs [][]byte) (err error) {
	pending := make([]*amqp.DeferredConfirmation, len(jobs))
	for i, job := range jobs {
		if pending[i], err = q.producer.PublishWithDeferredConfirm("", q.name, false, false, amqp.Publishing{Body: job, DeliveryMode: amqp.Persistent}); err != nil {
			return err
		}
	}
	for _, p := range pending {
		if confirmed, err := p.WaitContext(ctx); !confirmed {
			return cmp.Or(err, errors.New("the server rejected a job"))
		}
	}
	return nil
}

func (q quorumQueue) work(ctx context.Context, prefetch int, done *atomic.Int64) error {
	channel, err := dialAMQP(ctx, q.url)
	if err != nil {
		return err
	}
	if err := channel.Qos(prefetch, 0, false); err != nil {
		return err
	}
	jobs, err := channel.Consume(q.name, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for job := range jobs {
		if err := job.Ack(false); err != nil {
			return err
		}
		done.Add(1)
	}
	return amqp.ErrClosed
}
