package partition

import (
	"bytes"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// Rebuild writes a partition's replica into the log store of a node that doesn't run: what a node would have left that had the given log, knew all
// of it to be committed, and stopped. Entries keep their places, so replicas that are rebuilt from the same log agree as any others do.
type Rebuild struct {
	p          ids.PartitionID
	node       ids.NodeID
	store      *storage.Store
	batch      *storage.Batch
	cat        *replica.Catalog
	cfg        *internalv1.PartitionConfig
	first, end logformat.LSN
	next       logformat.LSN // of the entry that is to come
	old        logformat.HardState
	known      bool // old was among the facts
	starts     map[ids.StreamID]ids.Offset
	ends       map[ids.StreamID]ids.Offset // of the entries so far
	entries    uint64                      // in the index, approximately
	seen       inspected
	parts      logformat.FileAssembler
	fileEnds   map[ids.StreamID]ids.Offset // of each stream's last column file
}

// rebuildBatchBytes is how much goes to the store at once.
const rebuildBatchBytes = 8 << 20

// NewRebuild begins with partition p of a cluster's state, whose epoch is above all that the log has. The log has the entries from first to end.
// Facts come first, then entries, then Finish. The store must have nothing of the partition, unless Resume is used.
func NewRebuild(store *storage.Store, st *internalv1.ClusterState, p ids.PartitionID, node ids.NodeID, first, end logformat.LSN) (*Rebuild, error) {
	if int(p) >= len(st.Partitions) {
		return nil, fault.New(fault.Invalid, "partition %d does not exist", p)
	}
	return &Rebuild{
		p: p, node: node, store: store, batch: store.NewBatchOf(rebuildBatchBytes + rebuildBatchBytes/4), cat: replica.NewCatalog(st), cfg: st.Partitions[p],
		first: first, end: end, next: first, starts: map[ids.StreamID]ids.Offset{}, ends: map[ids.StreamID]ids.Offset{},
		fileEnds: map[ids.StreamID]ids.Offset{}, seen: inspected{streams: map[ids.StreamID]logformat.StreamState{}},
	}, nil
}

// Facts takes a chunk of what another log store had of the partition beside its entries.
func (b *Rebuild) Facts(chunk []byte) error {
	lo, hi := storage.PartitionRange(b.p)
	err := storage.DecodeChunk(chunk, func(key, value []byte) error {
		if bytes.Compare(key, lo) < 0 || bytes.Compare(key, hi) >= 0 {
			return fault.New(fault.Corrupted, "partition %d: key %x belongs to another partition", b.p, key)
		}
		return b.fact(key, value)
	})
	if err != nil {
		return err
	}
	return b.flush(rebuildBatchBytes)
}

func (b *Rebuild) fact(key, value []byte) error {
	if bytes.Equal(key, logformat.StateKey(b.p)) {
		b.known = true
		return b.old.Decode(value)
	}
	if describesCopy(b.p, key) { // a backup of 0.3.0 has one if a stream was dropped or truncated while it began
		return nil
	}
	stream := ids.StreamID(0) // of no stream
	if s, ok := logformat.ParseStreamKey(key); ok {
		var f logformat.StreamState
		if err := f.Decode(value); err != nil {
			return err
		}
		stream, b.starts[s] = s, f.Start
	} else if k, ok := logformat.ParseProducerStoreKey(key); ok {
		stream = k.Stream
	} else if s, ok := logformat.ParseTrimmedKey(key); ok {
		stream = s
	} else if s, _, ok := logformat.ParsePairKey(key, logformat.KeyOpen); ok {
		stream = s
	} else if s, marker, ok := logformat.ParsePairKey(key, logformat.KeyEnded); ok {
		if ids.Offset(marker) < b.starts[s] { // a continuous backup keeps these after retention has removed their markers
			return nil
		}
		stream = s
	} else if _, _, ok := storage.ParseEpochKey(key); !ok {
		return fault.New(fault.Corrupted, "partition %d: unexpected key %x in its metadata", b.p, key)
	}
	if stream == 0 || !b.cat.Dropped(stream) {
		b.batch.Set(key, value)
	}
	return nil
}

// Entry takes the next entry; one that came before, or that isn't in the log, is passed over. Corrupted: it isn't what its checksums say, or
// something is missing before it.
func (b *Rebuild) Entry(in *internalv1.LogEntry) error {
	if in.File != nil {
		return b.filePart(in.File)
	}
	e := &logformat.Entry{Payload: in.Payload, Gone: in.Gone}
	if err := e.Decode(in.Header); err != nil {
		return err
	}
	switch {
	case e.LSN < b.next || e.LSN > b.end:
		return nil
	case e.Partition != b.p || uint64(e.LSN-b.next) > in.Skipped:
		return fault.New(fault.Corrupted, "partition %d: found entry %d of partition %d, expected entry %d", b.p, e.LSN, e.Partition, b.next)
	}
	b.next, b.entries = e.LSN+1, b.entries+1
	copy(e.Encoded[:], in.Header)
	if b.cat.Dropped(e.Stream) || e.End() <= b.starts[e.Stream] {
		e.Gone = true
	} else if err := b.follows(e); err != nil {
		return err
	}
	logformat.Put(b.batch, &logformat.Write{Entry: e, Payload: e.Payload, Commit: e.LSN})
	return b.flush(rebuildBatchBytes)
}

// follows checks an entry whose records can be read.
func (b *Rebuild) follows(e *logformat.Entry) error {
	if e.Gone {
		return fault.New(fault.Corrupted, "partition %d: the records of entry %d are missing, starting at offset %d of stream %d", b.p, e.LSN, e.Base, e.Stream)
	}
	// Without a stored start, a log begins at its first batch. Backups of 0.3.0 and earlier lack the start of a log that their node had copied.
	start, stored := b.starts[e.Stream]
	if end, ok := b.ends[e.Stream]; ok && end != e.Base || !ok && stored && e.Base > start {
		return fault.New(fault.Corrupted, "partition %d: stream %d continues at offset %d, expected %d", b.p, e.Stream, e.Base, max(end, start))
	}
	if e.Form == logformat.Sealed && b.fileEnds[e.Stream] <= e.Base {
		return logformat.MissingColumnFile(&e.Header)
	}
	b.ends[e.Stream] = e.End()
	return e.CheckPayload(e.Payload)
}

// flush hands the batch to the store once it has so many bytes.
func (b *Rebuild) flush(least int) error {
	if b.batch.Len() < least {
		return nil
	}
	err := b.store.Commit(b.batch, false)
	b.batch.Reset()
	return err
}

// Finish writes what the replica knows of itself, syncs all, and reads it as a node does that starts. Only Close may be called afterwards.
func (b *Rebuild) Finish() error {
	if err := b.complete(); err != nil {
		return err
	}
	for s := range b.fileEnds {
		if err := b.discardEarlyFile(s, nil); err != nil {
			return err
		}
	}
	state := logformat.HardState{
		// The epoch before the one that the cluster begins with: the first primary's messages are of a newer one.
		Term: logformat.Term{Epoch: ids.Epoch(b.cfg.Epoch) - 1, Boot: 1}, Base: b.old.Base, BaseTerm: b.old.BaseTerm, BaseBytes: b.old.BaseBytes, First: b.first, Commit: b.end,
	}
	for _, m := range b.cfg.InSync {
		state.Members = append(state.Members, ids.NodeID(m))
	}
	b.batch.Set(logformat.StateKey(b.p), state.Append(nil))
	if err := b.store.Commit(b.batch, true); err != nil {
		return err
	}
	return b.check()
}

func (b *Rebuild) complete() error {
	if !b.known || b.next != b.end+1 && b.end >= b.first {
		return fault.New(fault.Corrupted, "partition %d: the log ends before entry %d instead of after entry %d, or its state is missing", b.p, b.next, b.end)
	}
	return nil
}

func (b *Rebuild) check() (err error) {
	it, err := b.store.Iter(storage.PartitionRange(b.p))
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	r := replica.New(b.p, b.node, 0, &replica.Options{}, nil, 0)
	if err := r.Load(it); err != nil {
		return err
	}
	index := r.Index()
	if last := index.Terms.At(index.Last); index.Last != b.end || r.Commit() != b.end || !last.Less(r.Term()) {
		return fault.New(fault.Corrupted, "partition %d: the log ends at %d of term %v, committed to %d; it should end at %d", b.p, index.Last, last, r.Commit(), b.end)
	}
	return nil
}

// Close discards what isn't written.
func (b *Rebuild) Close() { b.batch.Close() }
