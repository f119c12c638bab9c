// Package fakekafka is a Kafka broker in memory that crashes at a chosen request. It is for tests of producers under package synctest.
package fakekafka

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// State is the condition of a Broker.
type State int

// The states of a Broker.
const (
	Serving        State = iota
	HangsAtProduce       // it hangs from the next Produce request on
	hanging              // it reads requests, but does not respond
	Down                 // it has closed its connections, and refuses new ones
)

// Broker is a Kafka cluster of one broker, whose topics have two partitions. It accepts every request, and stores nothing.
type Broker struct {
	mu    sync.Mutex
	state State
	conns []net.Conn
}

// Enter changes the broker's state.
func (b *Broker) Enter(state State) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state = state; state == Down {
		for _, c := range b.conns {
			c.Close()
		}
	}
}

// Dial is a dialer for kgo.
func (b *Broker) Dial(context.Context, string, string) (net.Conn, error) {
	time.Sleep(10 * time.Millisecond) // the client retries without a pause, which would stop the test's clock
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state == Down {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	client, server := net.Pipe()
	b.conns = append(b.conns, server)
	go b.serve(server)
	return client, nil
}

// responds reports whether the broker responds to a request of a type.
func (b *Broker) responds(key kmsg.Key) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state == HangsAtProduce && key == kmsg.Produce {
		b.state = hanging
	}
	return b.state != hanging
}

func (b *Broker) serve(c net.Conn) {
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
		for key, version := range map[kmsg.Key]int16{kmsg.Produce: 8, kmsg.Metadata: 8, kmsg.FindCoordinator: 2, kmsg.InitProducerID: 1, kmsg.AddPartitionsToTxn: 2, kmsg.EndTxn: 2} {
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
