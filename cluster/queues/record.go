package queues

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql/define"
)

// Job is one delivery of a record.
type Job struct {
	Receipt
	Attempt uint32 // the first is 1
	Record  Record
	Tick    ids.Tick   // includes the transactions that have added or unblocked the job
	Reason  string     // see ledger.Job
	update  ids.Offset // see ledger.Delivery

	State           ledger.State
	Since, Deadline int64  // see ledger.Job
	revision        uint64 // see ledger.Selection
}

const jobIDFormat = "%d-%d-%d"

// ID is the same for all attempts of a job, also after a REDRIVE. It names the queue, and the record with which the job has begun.
func (j *Job) ID() string {
	offset := j.Offset
	if j.Shard.Redriven {
		offset = j.Record.Offset - j.Record.updates
	}
	return fmt.Sprintf(jobIDFormat, j.Shard.Queue, j.Record.Partition, offset)
}

func parseJobID(queue uint64, id string) (partition uint32, offset ids.Offset, ok bool) {
	var of uint64
	_, err := fmt.Sscanf(id, jobIDFormat, &of, &partition, &offset)
	return partition, offset, err == nil && of == queue
}

func deliveriesOf(jobs []Job) []*internalv1.QueueDelivery {
	out := make([]*internalv1.QueueDelivery, len(jobs))
	for i := range jobs {
		j := &jobs[i]
		out[i] = &internalv1.QueueDelivery{
			Shard: j.Shard.message(), Offset: uint64(j.Offset), Attempt: j.Attempt, Record: j.Record.message(),
			State: uint32(j.State), SinceUs: j.Since, DeadlineUs: j.Deadline, Revision: j.revision, Reason: j.Reason,
		}
	}
	return out
}

func jobsOf(deliveries []*internalv1.QueueDelivery, lease, tick uint64) []Job {
	out := make([]Job, len(deliveries))
	for i, d := range deliveries {
		out[i] = Job{
			Receipt: Receipt{shardIDOf(d.Shard), ids.Offset(d.Offset), lease}, Attempt: d.Attempt, Record: recordOf(d.Record), Tick: ids.Tick(tick),
			State: ledger.State(d.State), Since: d.SinceUs, Deadline: d.DeadlineUs, revision: d.Revision, Reason: d.Reason,
		}
	}
	return out
}

// Record is a record of a queue's stream. A redriven job has its original record.
type Record struct {
	recordbatch.Record
	Partition uint32
	Schema    uint32
	Offset    ids.Offset
	Tick      ids.Tick
	Arrival   int64 // Unix microseconds
	Kafka     bool  // it arrived in a Kafka batch

	failedAt int64      // when a redriven job has arrived in the dead-letter stream; it is not sent to other nodes
	updates  ids.Offset // in a change stream, how far it is after the record that began its job
}

func (r *Record) size() int {
	const headerOverhead = 8
	size := len(r.Key) + len(r.Value)
	if r.Headers.Len() > 0 {
		for name, value := range r.Headers.All() {
			size += len(name) + len(value) + headerOverhead
		}
	}
	return size
}

// detached returns a copy that does not hold the record's batch in memory. It appends the key and the value to memory.
func (r *Record) detached(memory *[]byte) Record {
	keep := func(b []byte) []byte {
		if b == nil {
			return nil
		}
		*memory = append(*memory, b...)
		return slices.Clip((*memory)[len(*memory)-len(b):])
	}
	out := *r
	if out.Key, out.Value, out.Headers = keep(r.Key), keep(r.Value), (recordbatch.Headers{}); r.Headers.Len() > 0 {
		for name, value := range r.Headers.All() {
			out.Headers.Add(string(name), value)
		}
	}
	return out
}

func (r *Record) message() *internalv1.QueueRecord {
	m := &internalv1.QueueRecord{
		Key: r.Key, Value: r.Value, TimestampMs: r.Timestamp, Schema: r.Schema, Tick: uint64(r.Tick), ArrivalUs: r.Arrival, Kafka: r.Kafka,
		Partition: r.Partition, Offset: uint64(r.Offset), Updates: uint64(r.updates),
	}
	for name, value := range r.Headers.All() {
		m.Headers = append(m.Headers, &internalv1.QueueRecord_Header{Name: name, Value: value})
	}
	return m
}

func recordOf(m *internalv1.QueueRecord) Record {
	r := Record{
		Record:    recordbatch.Record{Key: m.Key, Value: m.Value, Timestamp: m.TimestampMs},
		Partition: m.Partition, Schema: m.Schema, Offset: ids.Offset(m.Offset), Tick: ids.Tick(m.Tick), Arrival: m.ArrivalUs, Kafka: m.Kafka,
		updates: ids.Offset(m.Updates),
	}
	for _, h := range m.Headers {
		r.Headers.Add(string(h.Name), h.Value)
	}
	return r
}

// Columns returns the columns of the jobs in a queue's stream.
func Columns(stream *internalv1.StreamDef) []*millracev1.Column {
	all := stream.Stream.Columns
	if stream.ForQueue {
		return all[:slices.IndexFunc(all, func(c *millracev1.Column) bool { return c.Name == define.ChangelogOp })]
	}
	return all
}

// Decoder turns single records into rows.
type Decoder struct {
	Rows *record.Delta
	Avro formats.AvroSource

	decoder *formats.Decoder
	native  formats.BatchBuilder
	kafka   recordbatch.Builder
}

// NewDecoder returns a decoder of some columns of a stream.
func NewDecoder(stream *streamv1.Stream, columns []string) (*Decoder, error) {
	d, err := dataflow.NewDecoder(stream, columns)
	if err != nil {
		return nil, err
	}
	return &Decoder{Rows: record.NewDelta(d.Schema(), 0), decoder: d}, nil
}

// Add appends a record to Rows, or returns why it is invalid. Errors: as formats.Decoder.Decode.
func (d *Decoder) Add(r *Record) (invalid string, err error) {
	var raw []byte
	if r.Kafka {
		only := r.Record
		only.OffsetDelta = 0
		d.kafka.Reset(recordbatch.Plain(recordbatch.None))
		d.kafka.Add(&only)
		if raw, err = d.kafka.Body(); err != nil {
			return "", err
		}
	} else {
		d.native.Reset()
		var headers []byte
		for name, value := range r.Headers.All() {
			headers = formats.AppendHeader(headers, name, value)
		}
		d.native.AddWithHeaders(r.Key, r.Key != nil, r.Value, headers)
		raw = d.native.Payload()
	}
	rows, why := d.Rows.N, "it has no value"
	d.decoder.AvroSource = d.Avro
	meta := formats.Meta{BaseOffset: r.Offset, Tick: r.Tick, TimeMicros: r.Arrival, Schema: r.Schema, Kafka: r.Kafka}
	err = d.decoder.Decode(raw, meta, d.Rows, func(_ ids.Offset, _ []byte, _ bool, _ []byte, err error) { why = err.Error() })
	if err != nil || d.Rows.N > rows {
		return "", err
	}
	return "invalid record: " + why, nil
}
