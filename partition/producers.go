package partition

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
)

// ProducerState is the state that a log stores for a Kafka producer.
type ProducerState struct {
	ProducerID       int64
	Epoch            int16
	LastSequence     int32 // of its last record; -1: none in this epoch
	LastTimestamp    int64 // of its last append, in milliseconds since the Unix epoch
	CoordinatorEpoch int32 // of the last marker; -1: there was none
	Open             bool  // the producer has an open transaction
	First            ids.Offset
}

// Producers returns the stored state of a log's Kafka producers. The partition's primary must be on this node.
func (rd *Reader) Producers(p ids.PartitionID, stream ids.StreamID) (out []ProducerState, err error) {
	hd := rd.replicas.slot(p)
	if hd == nil {
		return nil, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	if err = hd.r.Readable(); err == nil && hd.r.Role() != replica.RolePrimary {
		err = hd.r.MovedError()
	}
	hd.mu.Unlock()
	if err != nil {
		return nil, err
	}
	lo, _ := storage.ProducerRange(p, stream)
	_, hi := storage.ProducerRange(p, stream)
	it, err := rd.store.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	for ok := it.SeekGE(storage.ProducerKey(p, stream, logformat.KafkaProducerBit)); ok; ok = it.Next() {
		k, _ := logformat.ParseProducerStoreKey(it.Key())
		var rec logformat.ProducerRecord
		if err := rec.Decode(it.Value()); err != nil {
			return nil, hd.ReportDamage(err)
		}
		if s := rec.Session(); s.Epoch != logformat.UnknownEpoch {
			out = append(out, ProducerState{
				ProducerID: logformat.KafkaID(k.ID), Epoch: s.Epoch, LastSequence: s.Last, LastTimestamp: int64(rec.Tick) / 1000,
				CoordinatorEpoch: s.Coordinator, Open: s.Open, First: s.First,
			})
		}
	}
	return out, it.Error()
}

// eachProducer calls fn with the stored record of each producer of a partition. rec is valid only during the call.
func eachProducer(store *storage.Store, p ids.PartitionID, fn func(k logformat.ProducerKey, rec []byte) error) (err error) {
	it, err := store.Iter(storage.ProducerPartitionRange(p))
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	for ok := it.First(); ok; ok = it.Next() {
		k, isProducer := logformat.ParseProducerStoreKey(it.Key())
		if !isProducer {
			return fault.New(fault.Corrupted, "partition %d has unexpected key %x among its producers", p, it.Key())
		}
		if err := fn(k, it.Value()); err != nil {
			return err
		}
	}
	return it.Error()
}
