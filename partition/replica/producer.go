package replica

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// producerTable is a replica's producers: those that appended lately in memory, the others on disk.
type producerTable struct {
	limit int
	// load reads what is on disk; found is false when there is nothing.
	load    func(k logformat.ProducerKey) (rec logformat.ProducerRecord, found bool, err error)
	entries map[logformat.ProducerKey]*cachedProducer
}

type cachedProducer struct {
	rec logformat.ProducerRecord
	op  uint64 // the write that puts rec on disk; until it is done rec must stay in memory
}

// get returns the record of a producer, nil when it isn't known here. It is valid, and may be changed with set, until
// the next get.
func (t *producerTable) get(k logformat.ProducerKey, done uint64) (*logformat.ProducerRecord, error) {
	if c := t.entries[k]; c != nil {
		return &c.rec, nil
	}
	rec, found, err := t.load(k)
	if err != nil || !found {
		return nil, err
	}
	return t.put(k, rec, 0, done), nil
}

// put keeps a record whose write is number op; writes up to done are on disk.
func (t *producerTable) put(k logformat.ProducerKey, rec logformat.ProducerRecord, op, done uint64) *logformat.ProducerRecord {
	c := t.entries[k]
	if c == nil {
		if len(t.entries) >= t.limit {
			t.evict(done)
		}
		c = &cachedProducer{}
		t.entries[k] = c
	}
	c.rec, c.op = rec, op
	return &c.rec
}

// evict drops some records that are on disk, whichever the map gives first.
func (t *producerTable) evict(done uint64) {
	looked, dropped := 0, 0
	for k, c := range t.entries {
		if looked++; looked > 64 || dropped == 16 {
			return
		}
		if c.op <= done {
			delete(t.entries, k)
			dropped++
		}
	}
}

// forget drops what is in memory of a stream; all streams when stream is 0.
func (t *producerTable) forget(stream ids.StreamID) {
	for k := range t.entries {
		if stream == 0 || k.Stream == stream {
			delete(t.entries, k)
		}
	}
}

// ExpireProducer forgets a producer, unless it has appended since cutoff, or has an open transaction or an uncommitted batch.
func (r *Replica) ExpireProducer(k logformat.ProducerKey, cutoff ids.Tick) {
	rec, err := r.producers.get(k, r.opDone)
	if err != nil || rec == nil || rec.Tick >= cutoff || rec.Session().Open || rec.Len > 0 && rec.Results[rec.Len-1].LSN > r.commit {
		return
	}
	delete(r.producers.entries, k)
	r.examinePins()
	r.write(logformat.Mutation{Key: logformat.ProducerStoreKey(r.id, k)})
}
