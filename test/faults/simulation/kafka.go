package simulation

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaClient speaks Kafka's protocol one request at a time. A client library would hide which requests were acknowledged, and waits for the
// network with mutexes held, which stops the bubble's clock.
type kafkaClient struct {
	w          *world
	idempotent *producer // nil until it is needed; it lives as long as the cluster accepts it
	next       int       // the node to ask for metadata
}

type producer struct {
	id            int64
	epoch         int16
	transactional *string
	sequences     map[string]int32 // by topic and partition
}

// kafkaVersions are the newest versions without tagged fields.
var kafkaVersions = map[kmsg.Key]int16{
	kmsg.Produce: 8, kmsg.Fetch: 11, kmsg.ListOffsets: 5, kmsg.Metadata: 8, kmsg.OffsetCommit: 7, kmsg.OffsetFetch: 5, kmsg.FindCoordinator: 2,
	kmsg.InitProducerID: 1, kmsg.AddPartitionsToTxn: 2, kmsg.EndTxn: 2,
}

const kafkaTimeout = 10 * time.Second

// roundTrip sends a request on a new connection.
func roundTrip[R kmsg.Response](k *kafkaClient, addr string, req kmsg.Request) (resp R, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	c, err := k.w.clients.Dial(ctx, addr, 0)
	if err != nil {
		return resp, err
	}
	defer c.Close()
	req.SetVersion(kafkaVersions[kmsg.Key(req.Key())])
	_, err = c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("simulation")).AppendRequest(nil, req, 1))
	var header [8]byte // the length and the correlation ID
	if err = errors.Join(err, c.SetDeadline(time.Now().Add(kafkaTimeout))); err == nil {
		_, err = io.ReadFull(c, header[:])
	}
	if err != nil {
		return resp, err
	}
	body := make([]byte, binary.BigEndian.Uint32(header[:])-4)
	if _, err := io.ReadFull(c, body); err != nil {
		return resp, err
	}
	resp = req.ResponseKind().(R)
	k.w.must(resp.ReadFrom(body))
	return resp, nil
}

// retry repeats a request until it succeeds, or fails with an error of Kafka's that is not retriable.
func (k *kafkaClient) retry(what string, request func() error) (err error) {
	k.w.eventually("availability", func() string {
		err = request()
		k.w.logf("  kafka %s: %v", what, err)
		if code, ok := errors.AsType[*kerr.Error](err); err == nil || ok && !code.Retriable && code != kerr.ConcurrentTransactions {
			return ""
		}
		k.next++
		return what + ": " + err.Error()
	})
	return err
}

func (k *kafkaClient) anyBroker() string {
	return k.w.members[k.next%len(k.w.members)].address(kafkaPort)
}

// leaders returns the address of the leader of each partition of a topic.
func (k *kafkaClient) leaders(topic string) (addrs []string, err error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := roundTrip[*kmsg.MetadataResponse](k, k.anyBroker(), req)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil {
		return nil, err
	}
	addrs = make([]string, len(resp.Topics[0].Partitions))
	for _, p := range resp.Topics[0].Partitions {
		for _, b := range resp.Brokers {
			if b.NodeID == p.Leader {
				addrs[p.Partition] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
			}
		}
		if addrs[p.Partition] == "" {
			return nil, kerr.LeaderNotAvailable
		}
	}
	return addrs, nil
}

// toLeader sends a request to the leader of a partition.
func toLeader[R kmsg.Response](k *kafkaClient, topic string, partition int32, req kmsg.Request) (resp R, err error) {
	addrs, err := k.leaders(topic)
	if err != nil {
		return resp, err
	}
	if int(partition) >= len(addrs) {
		return resp, kerr.UnknownTopicOrPartition
	}
	return roundTrip[R](k, addrs[partition], req)
}

// The types of coordinators.
const groupCoordinator, transactionCoordinator = 0, 1

// toCoordinator sends a request to a coordinator, with retries. code returns the response's error code.
func toCoordinator[R kmsg.Response](k *kafkaClient, coordinator int8, key string, req kmsg.Request, code func(R) int16) (resp R, err error) {
	err = k.retry(kmsg.NameForKey(req.Key()), func() error {
		found, err := roundTrip[*kmsg.FindCoordinatorResponse](k, k.anyBroker(), &kmsg.FindCoordinatorRequest{CoordinatorKey: key, CoordinatorType: coordinator})
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(found.ErrorCode); err != nil {
			return err
		}
		if resp, err = roundTrip[R](k, net.JoinHostPort(found.Host, strconv.Itoa(int(found.Port))), req); err != nil {
			return err
		}
		return kerr.ErrorForCode(code(resp))
	})
	return resp, err
}

// newProducer registers a producer. With a transactional ID, that also ends the ID's open transaction.
func (k *kafkaClient) newProducer(transactional *string) *producer {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = transactional, int32(time.Minute.Milliseconds())
	var resp *kmsg.InitProducerIDResponse
	var err error
	if transactional != nil {
		resp, err = toCoordinator(k, transactionCoordinator, *transactional, req, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	} else {
		err = k.retry("InitProducerID", func() (err error) {
			if resp, err = roundTrip[*kmsg.InitProducerIDResponse](k, k.anyBroker(), req); err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		})
	}
	k.w.tolerateKafka(err)
	return &producer{id: resp.ProducerID, epoch: resp.ProducerEpoch, transactional: transactional, sequences: map[string]int32{}}
}

// produce sends one batch, and repeats it with the same sequence number until it is acknowledged or refused.
func (k *kafkaClient) produce(p *producer, topic string, partition int32, rows []row) error {
	place := fmt.Sprintf("%s/%d", topic, partition)
	req := kmsg.NewPtrProduceRequest()
	req.TransactionID, req.Acks, req.TimeoutMillis = p.transactional, -1, int32(kafkaTimeout.Milliseconds()/2)
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{
		{Partition: partition, Records: p.batch(p.sequences[place], rows)},
	}}}
	err := k.retry(fmt.Sprintf("Produce %s %v", place, rows), func() error {
		resp, err := toLeader[*kmsg.ProduceResponse](k, topic, partition, req)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	p.sequences[place] += int32(len(rows))
	return err
}

func (p *producer) batch(sequence int32, rows []row) []byte {
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: int32(len(rows) - 1), FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: p.id, ProducerEpoch: p.epoch, FirstSequence: sequence, NumRecords: int32(len(rows)),
	}
	if p.transactional != nil {
		b.Attributes = 1 << 4
	}
	for i, r := range rows {
		rec := kmsg.Record{OffsetDelta: int32(i), Key: kafkaKey(r), Value: jsonOf(r)}
		rec.Length = int32(len(rec.AppendTo(nil)) - 1) // without the one byte of the length 0
		b.Records = rec.AppendTo(b.Records)
	}
	const lengthAt, crcAt = 8, 17 // each covers the bytes that follow it
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[lengthAt:], uint32(len(out)-lengthAt-4))
	binary.BigEndian.PutUint32(out[crcAt:], crc32.Checksum(out[crcAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return out
}

func kafkaKey(r row) []byte { return strconv.AppendInt(nil, r.k, 10) }

func jsonOf(r row) []byte { return fmt.Appendf(nil, `{"id":%d,"k":%d,"v":%d}`, r.id, r.k, r.v) }

func rowOfJSON(value []byte) (row, error) {
	var r struct{ ID, K, V int64 }
	err := json.Unmarshal(value, &r)
	return row{r.ID, r.K, r.V}, err
}

// tolerateKafka fails the run for any error other than the expected ones.
func (w *world) tolerateKafka(err error, expected ...error) {
	for _, e := range expected {
		if errors.Is(err, e) {
			return
		}
	}
	if err != nil {
		w.fail("error", "Kafka: %v", err)
	}
}
