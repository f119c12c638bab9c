package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datagen"
)

// workload is a query with its events.
type workload struct {
	name   string
	inputs []pipelineInput
	events []pipelineEvent
	warm   int // the first events, which are not measured

	setup, query string // Millrace's statements before the view, and its query
	flinkQuery   string
	queryTraits
	protobuf bool // the format of the events; otherwise JSON
	endless  bool // the run measures latency, and Flink's job does not end by itself
}

// queryTraits describes the result of a query.
type queryTraits struct {
	key       string   // the key columns of a result with updates, by which Flink writes it
	arbitrary []string // columns whose values depend on how ties are broken
	clocked   bool     // the result depends on the clock
	divisor   int      // the query gets this fraction of the events, because its result is much larger than its input
}

var nexmarkTraits = map[string]queryTraits{
	"q4":  {key: "category"},
	"q9":  {key: "id", arbitrary: []string{"bidder", "bid_extra"}},
	"q12": {clocked: true},
	"q15": {key: "dt"},
	"q16": {key: "channel, dt"},
	"q17": {key: "auction, dt"},
	"q18": {key: "bidder, auction", arbitrary: []string{"price", "channel", "url", "extra"}},
	"q19": {key: "auction, place", arbitrary: []string{"bidder", "channel", "url", "extra"}},
	"q23": {divisor: 5},
}

// pipelineInput is a topic of events.
type pipelineInput struct {
	name    string
	columns record.Schema
}

// pipelineEvent is a record for the producer.
type pipelineEvent struct {
	input, partition int32
	key, value       []byte
}

// newEvent places a record in the partition that Kafka's Java client chooses for its key.
func newEvent(input int, key, value []byte) pipelineEvent {
	partition := kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(&kgo.Record{Key: key}, partitionsFor(1))
	return pipelineEvent{int32(input), int32(partition), key, value}
}

// reads reports whether the query reads an input.
func (w *workload) reads(input string) bool {
	return len(w.inputs) == 1 || slices.Contains(streamsOf(w.query), input)
}

// offsets returns the end offset of each partition of each input after the first n events.
func (w *workload) offsets(n int) [][]int64 {
	ends := make([][]int64, len(w.inputs))
	for i := range ends {
		ends[i] = make([]int64, partitionsFor(1))
	}
	for _, e := range w.events[:n] {
		ends[e.input][e.partition]++
	}
	return ends
}

// pipelineEvents is the default number of measured events of a run. Half as many precede them as a warm-up.
const pipelineEvents = 1_000_000

// nexmarkEvents are the events that all queries share.
type nexmarkEvents struct {
	x        nexmark
	inputs   []pipelineInput
	events   []pipelineEvent
	protobuf bool
}

func newNexmarkEvents(x nexmark, protobuf bool) (*nexmarkEvents, error) {
	total := cmp.Or(x.events, pipelineEvents) * 3 / 2
	all := &nexmarkEvents{x: x, protobuf: protobuf, events: make([]pipelineEvent, total)}
	for input, name := range []string{"person", "auction", "bid"} {
		kind, err := datagen.ParseKind(name)
		if err != nil {
			return nil, err
		}
		columns := datagen.Table(kind)
		all.inputs = append(all.inputs, pipelineInput{name, columns})
		var names []string
		for _, c := range columns {
			names = append(names, c.Name)
		}
		g, err := datagen.NewNexmark(kind, int64(max(1, total/nexmarkSpan)), names)
		if err != nil {
			return nil, err
		}
		var line []byte
		row := record.NewDelta(g.Schema(), 1)
		for n := range uint64(total) {
			row.Reset()
			if g.Generate(n, n+1, row); row.N == 0 {
				continue
			}
			if protobuf {
				line = protobufOf(row)
			} else {
				line = g.AppendJSON(line[:0], n)
			}
			key := strconv.AppendInt(nil, row.Cols[0].Value(0).Int, 10) // id, or the auction of a bid
			all.events[n] = newEvent(input, key, slices.Clone(line))
		}
	}
	return all, nil
}

// workload returns a query of Nexmark. peers is the directory with Flink's queries.
func (e *nexmarkEvents) workload(query, peers string) (*workload, error) {
	w := &workload{name: query, inputs: e.inputs, protobuf: e.protobuf, queryTraits: nexmarkTraits[query]}
	w.events = e.events[:len(e.events)/max(1, w.divisor)]
	w.warm = len(w.events) / 3
	var err error
	if w.setup, err = e.x.text("schema"); err != nil {
		return nil, err
	}
	if e.protobuf {
		w.setup = withMessages(w.setup, e.inputs)
	}
	if query != "q13" {
		w.setup, _, _ = strings.Cut(w.setup, "CREATE TABLE side_input")
	}
	if w.query, err = e.x.text(query); err != nil || !e.x.flink {
		return w, err
	}
	text, err := os.ReadFile(filepath.Join(peers, "flink", "queries", query+".sql"))
	w.flinkQuery = string(text)
	return w, err
}

// eventProducer sends events with acks=all and idempotence, which are the defaults of Kafka's clients.
type eventProducer struct {
	*kgo.Client
	topics []string // by input
	failed kgo.FirstErrPromise
}

var producerCodecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

func newEventProducer(bootstrap, codec string, job pipelineJob, w *workload, linger kgo.Opt) (*eventProducer, error) {
	compression, ok := producerCodecs[codec]
	if !ok {
		return nil, fmt.Errorf("unknown compression %q; use none, snappy, lz4 or zstd", codec)
	}
	p := &eventProducer{}
	for _, in := range w.inputs {
		p.topics = append(p.topics, job.topic(in.name))
	}
	var err error
	p.Client, err = kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(compression),
		kgo.MaxBufferedRecords(100_000), kgo.MetadataMinAge(metadataRetry), linger)
	return p, err
}

// produce buffers an event; flush reports a failure.
func (p *eventProducer) produce(ctx context.Context, e pipelineEvent) {
	p.Produce(ctx, &kgo.Record{Topic: p.topics[e.input], Partition: e.partition, Key: e.key, Value: e.value}, p.failed.Promise())
}

func (p *eventProducer) flush(ctx context.Context) error {
	if err := p.Flush(ctx); err != nil {
		return err
	}
	return p.failed.Err()
}

// send returns when all events are acknowledged.
func (p *eventProducer) send(ctx context.Context, events []pipelineEvent) error {
	for _, e := range events {
		p.produce(ctx, e)
	}
	return p.flush(ctx)
}
