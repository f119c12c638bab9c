package logformat

import "github.com/millrace/millrace/storage"

// Entry is a batch with everything that is stored in the same write.
type Entry struct {
	Header
	Encoded        [HeaderLen]byte // Header in its stored form
	Payload        []byte          // nil if it is only on disk, or Gone
	Gone           bool            // retention or DROP has removed the payload
	ProducerRecord ProducerRecord  // including this batch
}

// Write is one atomic change of the store: the mutations, and then an entry.
type Write struct {
	Op         uint64 // numbers the writes of a replica from 1
	Entry      *Entry // may be nil
	Payload    []byte // of Entry, whose own field the replica may clear meanwhile
	OnFollower bool   // readers normally get the batch from another node
	Commit     LSN    // as known when the entry was appended
	Mutations  []Mutation
}

// Mutation sets a key. It deletes the key if Value is nil, and the range from Key up to End if End is not nil.
type Mutation struct {
	Key, Value, End []byte
	Large           []byte // follows Value, may go to a value file, and must not change afterwards
	Reclaim         bool   // the range is not deleted: other mutations replace many of its values, whose space the store is to free
}

// Size returns the payload bytes of the write, including column files.
func (x *Write) Size() int {
	size := 0
	if x.Entry != nil {
		size = int(x.Entry.PayloadLen)
	}
	for _, m := range x.Mutations {
		size += len(m.Large)
	}
	return size
}

// StoreBatch is the part of storage.Batch that Put uses.
type StoreBatch interface {
	Set(key, value []byte)
	SetParts(key, head, payload []byte)
	SetReplica(key, head, payload []byte)
	SetDeferred(keyLen, valueLen int) (key, value []byte)
	Delete(key []byte)
	DeleteRange(lo, hi []byte)
	Reclaim(lo, hi []byte)
}

// Put adds a write to a batch of the store.
func Put(b StoreBatch, q *Write) {
	for _, m := range q.Mutations {
		switch {
		case m.Reclaim:
			b.Reclaim(m.Key, m.End)
		case m.End != nil:
			b.DeleteRange(m.Key, m.End)
		case m.Value == nil:
			b.Delete(m.Key)
		case m.Large != nil:
			b.SetParts(m.Key, m.Value, m.Large)
		default:
			b.Set(m.Key, m.Value)
		}
	}
	e := q.Entry
	if e == nil {
		return
	}
	switch {
	case e.Gone:
	case q.OnFollower:
		b.SetReplica(storage.LogKey(e.Partition, e.Stream, e.Base), e.Encoded[:], q.Payload)
	default:
		b.SetParts(storage.LogKey(e.Partition, e.Stream, e.Base), e.Encoded[:], q.Payload)
	}
	key, value := b.SetDeferred(indexKeyLen, IndexLen)
	copy(key, IndexKey(e.Partition, e.LSN))
	EncodeIndex(value, e.Encoded[:], q.Commit)
	if e.ProducerRecord.Len > 0 {
		key, value := b.SetDeferred(storage.ProducerKeyLen, e.ProducerRecord.size())
		storage.AppendProducerKey(key[:0], e.Partition, e.Stream, e.Producer)
		e.ProducerRecord.Append(value[:0])
	}
}
