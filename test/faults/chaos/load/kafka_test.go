package load

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCopierSurvivesBrokerCrash(t *testing.T) {
	if !copiesThroughCrash(t, copyOptions(0)...) {
		t.Error("the copier still waits for its records")
	}
}

// The defect that copyOptions avoids needs no Millrace node. This test also shows that the crash in the test above hits the right moment.
func TestPipeliningClientStallsAfterBrokerCrash(t *testing.T) {
	if copiesThroughCrash(t, kgo.TransactionalID("pipelining"), kgo.DefaultProduceTopic(kafkaCopy)) {
		t.Error("franz-go has recovered; remove manual flushing from copyOptions, maxCopied and this test")
	}
}

// copiesThroughCrash reports whether copyRecords returns if the broker hangs at a transaction's first batch, crashes and restarts.
func copiesThroughCrash(t *testing.T, options ...kgo.Opt) (returned bool) {
	synctest.Test(t, func(t *testing.T) {
		broker := &fakeBroker{}
		byKey := kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
			return func(r *kgo.Record, _ int) int { return int(r.Key[0]) }
		})
		c, err := kgo.NewClient(append(options, kgo.Dialer(broker.dial), kgo.RecordPartitioner(byKey), kgo.MetadataMaxAge(5*time.Second))...)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		to := func(partition byte) *kgo.Record { return &kgo.Record{Key: []byte{partition}} }
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		// The client pipelines a partition's batches only after one has succeeded.
		if err := copyRecords(t.Context(), c, slices.Values([]*kgo.Record{to(0)})); err != nil {
			t.Fatal(err)
		}

		broker.enter(hangsAtProduce)
		// As in a copier, the context ends eventually, which lets the client fail the records that it may fail.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		result := make(chan error, 1)
		go func() {
			result <- copyRecords(ctx, c, func(yield func(*kgo.Record) bool) {
				yield(to(0))
				time.Sleep(100 * time.Millisecond) // longer than the client lingers
				yield(to(0))
				yield(to(1)) // this partition is not in the transaction yet
			})
		}()
		time.Sleep(time.Second)
		broker.enter(down)
		time.Sleep(time.Second)
		broker.enter(serving)
		select {
		case err := <-result:
			if returned = true; err != nil {
				t.Error(err)
			}
		case <-time.After(stuckAfter):
		}
	})
	return returned
}

type brokerState int

const (
	serving        brokerState = iota
	hangsAtProduce             // it hangs from the next Produce request on
	hanging                    // it reads requests, but does not respond
	down                       // it has closed its connections, and refuses new ones
)

// fakeBroker is a Kafka cluster of one broker, whose topics have two partitions. It accepts every request, and stores nothing.
type fakeBroker struct {
	mu    sync.Mutex
	state brokerState
	conns []net.Conn
}

func (b *fakeBroker) enter(state brokerState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state = state; state == down {
		for _, c := range b.conns {
			c.Close()
		}
	}
}

func (b *fakeBroker) dial(context.Context, string, string) (net.Conn, error) {
	time.Sleep(10 * time.Millisecond) // the client retries without a pause, which would stop the test's clock
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state == down {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	client, server := net.Pipe()
	b.conns = append(b.conns, server)
	go b.serve(server)
	return client, nil
}

// responds reports whether the broker responds to a request of a type.
func (b *fakeBroker) responds(key kmsg.Key) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state == hangsAtProduce && key == kmsg.Produce {
		b.state = hanging
	}
	return b.state != hanging
}

func (b *fakeBroker) serve(c net.Conn) {
	defer c.Close()
	for {
		var size uint32
		if binary.Read(c, binary.BigEndian, &size) != nil {
			return
		}
		r := kbin.Reader{Src: make([]byte, size)}
		if _, err := io.ReadFull(c, r.Src); err != nil {
			return
		}
		key, version, correlation, _ := kmsg.Key(r.Int16()), r.Int16(), r.Int32(), r.NullableString()
		req := key.Request()
		if req.SetVersion(version); req.IsFlexible() {
			kmsg.SkipTags(&r)
		}
		if req.ReadFrom(r.Src) != nil {
			return
		}
		if !b.responds(key) {
			continue
		}
		// No response has a flexible header: that of ApiVersions never does, and the other versions are too old.
		body := fakeResponse(req).AppendTo(kbin.AppendInt32(nil, correlation))
		if _, err := c.Write(kbin.AppendBytes(nil, body)); err != nil {
			return
		}
	}
}

func fakeResponse(req kmsg.Request) kmsg.Response {
	resp := req.ResponseKind()
	switch resp := resp.(type) {
	case *kmsg.ApiVersionsResponse:
		for key, version := range map[kmsg.Key]int16{kmsg.Produce: 8, kmsg.Metadata: 8, kmsg.FindCoordinator: 2, kmsg.InitProducerID: 1, kmsg.AddPartitionsToTxn: 2} {
			resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: version})
		}
	case *kmsg.MetadataResponse: // the broker's ID is 0, so it is the leader and the coordinator by default
		resp.Brokers = []kmsg.MetadataResponseBroker{{Host: "broker", Port: 9092}}
		for _, t := range req.(*kmsg.MetadataRequest).Topics {
			resp.Topics = append(resp.Topics, kmsg.MetadataResponseTopic{Topic: t.Topic, Partitions: []kmsg.MetadataResponseTopicPartition{{Partition: 0}, {Partition: 1}}})
		}
	case *kmsg.InitProducerIDResponse:
		resp.ProducerID = 1
	case *kmsg.AddPartitionsToTxnResponse:
		for _, t := range req.(*kmsg.AddPartitionsToTxnRequest).Topics {
			added := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				added.Partitions = append(added.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p})
			}
			resp.Topics = append(resp.Topics, added)
		}
	case *kmsg.ProduceResponse:
		for _, t := range req.(*kmsg.ProduceRequest).Topics {
			appended := kmsg.ProduceResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				appended.Partitions = append(appended.Partitions, kmsg.ProduceResponseTopicPartition{Partition: p.Partition})
			}
			resp.Topics = append(resp.Topics, appended)
		}
	}
	return resp
}
