package kafka

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"maps"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/readback"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// maxIndexBytes bounds the index of a topic. Kafka cannot look up a key, so a comparison reads the whole topic into one.
	maxIndexBytes = 256 << 20
	// entryBytes is the size of an entry of the index without its key.
	entryBytes = 80
	// indexPatience is how long a topic may return nothing before its end is reached, as it does while another producer's transaction is open.
	indexPatience = 4 * answerWithin
)

// index holds a digest of the latest value of each key in a topic. The next Write discards it.
type index struct {
	values map[string][16]byte
	bytes  int
}

func digest(value []byte) [16]byte {
	sum := sha256.Sum256(value)
	return [16]byte(sum[:16])
}

func (x *index) apply(r *kgo.Record) error {
	if r.Attrs.IsControl() || r.Key == nil {
		return nil
	}
	if _, ok := x.values[string(r.Key)]; ok {
		delete(x.values, string(r.Key))
		x.bytes -= len(r.Key) + entryBytes
	}
	if r.Value == nil {
		return nil
	}
	x.values[string(r.Key)] = digest(r.Value)
	if x.bytes += len(r.Key) + entryBytes; x.bytes > maxIndexBytes {
		return fault.New(fault.TooLarge, "the keys of topic %q need more than %d MiB of memory, so it cannot be compared; "+
			"ALTER SINK ... RESUME WITH (start = 'earliest') writes all rows again", r.Topic, maxIndexBytes>>20)
	}
	return nil
}

// Compare implements connect.Comparer.
func (w *writer) Compare(ctx context.Context, rows []connect.Change) ([]connect.Comparison, error) {
	if len(rows) == 0 { // a new comparison starts
		w.index = nil
		return nil, w.comparable(ctx)
	}
	if err := cmp.Or(w.protobuf.register(ctx), w.readIndex(ctx)); err != nil {
		return nil, err
	}
	out := make([]connect.Comparison, len(rows))
	for i := range rows {
		m, refusal := w.message(&rows[i])
		value, found := w.index.values[string(m.Key)]
		// The digest shows that the topic has these bytes, and decoding their JSON shows that they mean the row.
		equal := found && refusal == nil && value == digest(m.Value) && (w.protobuf != nil || readback.JSONDocument(w.Columns, rows[i].Row, m.Value)) &&
			readback.Key(w.Columns, w.Key, rows[i].Row, string(m.Key))
		out[i] = connect.Comparison{Found: found, Equal: equal, Key: string(m.Key)}
	}
	return out, nil
}

// Keys implements connect.Comparer.
func (w *writer) Keys(ctx context.Context, fn func(key string) error) error {
	if err := w.readIndex(ctx); err != nil {
		return err
	}
	defer func() { w.index = nil }()
	for key := range w.index.values {
		if err := fn(key); err != nil {
			return err
		}
	}
	return nil
}

// comparable checks that the topic's records are rows, and that no other sink writes them: RESYNC would delete that sink's rows.
func (w *writer) comparable(ctx context.Context) error {
	if w.Options.Text("envelope") != "upsert" {
		return fault.New(fault.Unsupported, "a topic can only be compared with envelope = 'upsert', because other envelopes write a log of changes")
	}
	progress, others := *w.topic, map[string]string{}
	progress.name = w.notes
	err := progress.readAll(ctx, func(r *kgo.Record) error {
		var n note
		if delete(others, string(r.Key)); json.Unmarshal(r.Value, &n) == nil && n.Topic == w.topic.name && n.Tick > 0 && string(r.Key) != w.ID {
			others[string(r.Key)] = n.Name
		}
		return nil
	})
	for id, name := range others {
		return fault.New(fault.Unsupported, "topic %q cannot be compared because sink %q (%s) also writes to it; give each sink its own topic", w.topic.name, name, id)
	}
	return err
}

func (w *writer) readIndex(ctx context.Context) error {
	if w.index != nil {
		return nil
	}
	x := &index{values: map[string][16]byte{}}
	err := w.comparable(ctx)
	if err == nil {
		err = w.topic.readAll(ctx, x.apply)
	}
	if err == nil {
		w.index = x
	}
	return err
}

// extraKeys returns the keys that the topic has and a commit of all rows lacks.
func (w *writer) extraKeys(ctx context.Context, c *connect.Commit) (map[string][16]byte, error) {
	w.index = nil
	if err := w.readIndex(ctx); err != nil {
		return nil, err
	}
	extra := w.index.values
	w.index = nil
	for change, err := range c.Changes {
		if err != nil {
			return nil, err
		}
		delete(extra, string(w.encoder.WithoutValue(change).Key))
	}
	return extra, nil
}

// readAll passes all committed records up to the topic's current end to fn. A topic that does not exist has none.
func (t *topic) readAll(ctx context.Context, fn func(*kgo.Record) error) error {
	if _, exists, err := t.id(ctx); err != nil || !exists {
		return err
	}
	first, ends, err := t.extent(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(ends, func(p int32, end int64) bool { return end <= first[p] })
	consumer, err := t.consume(first)
	if err != nil {
		return err
	}
	defer consumer.Close()
	for len(ends) > 0 {
		wait, cancel := context.WithTimeout(ctx, indexPatience)
		fetches := consumer.PollRecords(wait, pollRecords)
		cancel()
		if err := fetches.Err(); errors.Is(err, context.DeadlineExceeded) {
			return connect.Outage(err, "topic %q cannot be read to its end; a transaction may be open", t.name)
		} else if err != nil {
			return explain(err, t.options)
		}
		connect.Advanced(ctx)
		for r := range fetches.RecordsAll() {
			if err := fn(r); err != nil {
				return err
			}
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		}
	}
	return nil
}
