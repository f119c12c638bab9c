package replica

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// producerTable has the last results of each idempotent producer. It caches the records in use, and reads the others from the store.
type producerTable struct {
	limit  int
	writes *writeQueue // a record is not evicted before its write is durable
	// load reads what is on disk; found is false when there is nothing.
	load    func(k logformat.ProducerKey) (rec logformat.ProducerRecord, found bool, err error)
	entries map[logformat.ProducerKey]*cachedProducer
}

type cachedProducer struct {
	rec logformat.ProducerRecord
	op  uint64 // the write that puts rec on disk; until it is done rec must stay in memory
}

// get returns a producer's record, or nil if the log does not know the producer. The record is valid until the next get.
func (t *producerTable) get(k logformat.ProducerKey) (*logformat.ProducerRecord, error) {
	if c := t.entries[k]; c != nil {
		return &c.rec, nil
	}
	rec, found, err := t.load(k)
	if err != nil || !found {
		return nil, err
	}
	return t.put(k, rec, 0), nil
}

// put caches a record that write number op stores.
func (t *producerTable) put(k logformat.ProducerKey, rec logformat.ProducerRecord, op uint64) *logformat.ProducerRecord {
	c := t.entries[k]
	if c == nil {
		if len(t.entries) >= t.limit {
			t.evict()
		}
		c = &cachedProducer{}
		t.entries[k] = c
	}
	c.rec, c.op = rec, op
	return &c.rec
}

// evict drops a few arbitrary records that are on disk.
func (t *producerTable) evict() {
	looked, dropped := 0, 0
	for k, c := range t.entries {
		if looked++; looked > 64 || dropped == 16 {
			return
		}
		if c.op <= t.writes.done {
			delete(t.entries, k)
			dropped++
		}
	}
}

// forget drops the cached records of a stream, or of all streams if it is 0.
func (t *producerTable) forget(stream ids.StreamID) {
	for k := range t.entries {
		if stream == 0 || k.Stream == stream {
			delete(t.entries, k)
		}
	}
}

// truncate removes the results after end from a producer's record, and returns the mutation for the next write, if there is a change.
func (t *producerTable) truncate(p ids.PartitionID, k logformat.ProducerKey, end logformat.LSN) ([]logformat.Mutation, error) {
	rec, err := t.get(k)
	if err != nil {
		return nil, err
	}
	if rec == nil || !rec.Truncate(end) {
		return nil, nil
	}
	t.entries[k].op = t.writes.last + 1 // another producer of the same truncation must not evict it
	return []logformat.Mutation{{Key: logformat.ProducerStoreKey(p, k), Value: rec.Append(nil)}}, nil
}

// keepUntil keeps the records that the mutations of write number op change in memory, until that write is durable.
func (t *producerTable) keepUntil(op uint64, muts []logformat.Mutation) {
	for i := range muts {
		if k, ok := logformat.ParseProducerStoreKey(muts[i].Key); ok {
			if c := t.entries[k]; c != nil {
				c.op = op
			}
		}
	}
}
