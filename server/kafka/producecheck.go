package kafka

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record/debezium"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// configure reads what was set of the topic by Kafka's names. maxBatch is the largest batch that this node takes, in bytes.
func (t *topic) configure(maxBatch int) {
	set := t.def.Configs
	t.maxBatch = maxBatch
	if n, err := strconv.Atoi(set["max.message.bytes"]); err == nil {
		t.maxBatch = min(n, maxBatch)
	}
	t.appendTime = set["message.timestamp.type"] == "LogAppendTime"
	t.keyed = t.table || slices.Contains(strings.Split(strings.ReplaceAll(set["cleanup.policy"], " ", ""), ","), "compact")
}

// checkBatch rejects a batch that readers could not decode, because an append is permanent. Decompression can need much memory, so the number of concurrent
// checks is limited. For a table, width is the partition count by which the records were placed.
func (s *produceService) checkBatch(ctx context.Context, t *topic, i int, body []byte) (head recordbatch.Head, width int, err error) {
	select {
	case s.checks <- struct{}{}:
		defer func() { <-s.checks }()
	case <-ctx.Done():
		return head, 0, ctx.Err()
	}
	head, err = recordbatch.Check(body, t.keyed, recordbatch.MaxUnpackedBytes)
	if err != nil || !t.table {
		return head, 0, err
	}
	if err = s.checkPlaces(t, i, body, t.partitions); err == nil {
		return head, t.partitions, nil
	}
	// The producer may not know that the table has been widened. Only the log can tell whether it has the batch from before.
	for _, e := range t.def.Stream.Topic.GetExtents() {
		if former := int(e.First); s.checkPlaces(t, i, body, former) == nil {
			return head, former, nil
		}
	}
	return head, 0, err
}

// checkPlaces rejects the records of a table whose keys belong in another partition. Kafka clients have different partitioners, and a key in two partitions
// would give the table a duplicate row.
func (s *produceService) checkPlaces(t *topic, i int, body []byte, width int) error {
	var buf []byte
	it, err := recordbatch.Open(body, &buf)
	if err != nil {
		return err
	}
	def := t.def.Stream
	if def.Avro != nil {
		def, err = s.appender.AdmitAvro(s.ctx, def, func(yield func([]byte) bool) {
			for values, err := recordbatch.Open(body, nil); err == nil && values.Next() && yield(values.Value); {
			}
		})
		if err != nil {
			return err
		}
	}
	keyOf, release, err := s.appender.KeyExtractor(def)
	if err != nil {
		return err
	}
	defer release()
	envelope := formats.NewEnvelope(t.def.Stream)
	direct := debezium.ForTable(t.def.Stream)
	for it.Next() {
		if err := direct.CheckDirect(it.Value); err != nil {
			return refused("table %q: %v", t.name, err)
		}
		value, err := envelope.Open(it.Value)
		if err != nil {
			continue // a dead letter
		}
		if row, ok := keyOf(value); ok && value != nil && !bytes.Equal(row, it.Key) {
			return refused("a record for table %q has the key %.100q, but its row has the primary key %.100q; send the row's key as text", t.name, it.Key, row)
		}
		if p := ring.Partition(it.Key, width); int(p) != i {
			return refused("the row with key %.100q of table %q belongs in partition %d, not %d; set partitioner=murmur2_random in "+
				"librdkafka clients, or use a Java-compatible partitioner in other clients", it.Key, t.name, p, i)
		}
	}
	return it.Err()
}

func refused(format string, args ...any) error {
	return fault.New(fault.Invalid, format, args...).WithReason(recordbatch.ReasonInvalidRecord)
}
