package replica

import (
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// A sweep deletes the index entries of removed batches that lie between live ones, which TrimIndex cannot reach. It keeps the few
// from which a learner derives state; ../DESIGN.md, "Gaps in the index", explains each. A kept entry gets a pin, a key by which later
// sweeps find it again.

const (
	// sweepEntries bounds the index entries that one step of a sweep reads, and thus the size of its write.
	sweepEntries = 16 << 10
	// sweepPins is how many old pins a step examines, in addition to two for each new one.
	sweepPins = 64
	// minRangeDelete is the length from which a run of entries is deleted as a range. Range tombstones slow down readers until they are compacted.
	minRangeDelete = 32
)

// SweepJob is one step of a sweep: a copy of the replica's state, with which the disk is read without the replica's lock, and the result.
type SweepJob struct {
	Partition ids.PartitionID
	loadOp    uint64        // detects a wipe
	limit     logformat.LSN // entries from here on stay, because recovery reads them
	cat       *Catalog
	terms     []logformat.TermStart
	streams   map[ids.StreamID]*sweptStream
	ranges    lsnRanges     // run leaves the part that it has not read
	nextPin   logformat.LSN // run advances it; 0: it has reached the last pin
	allPins   bool
	round     uint64

	producers map[logformat.ProducerKey]*logformat.ProducerRecord // read so far; nil: the log does not know the producer
	muts      []logformat.Mutation
}

// sweptStream tells which batches of a stream are garbage.
type sweptStream struct {
	start ids.Offset
	cut   ids.Offset // batches that end below it are garbage; no transaction that ends at or after start begins below it
	exact bool       // cut accounts for the transactions that have ended
}

// removedBelow is the offset below which the replica stores no batches of the stream.
func (st *streamLog) removedBelow() ids.Offset { return st.start }

// NextSweep returns the next step of a sweep, or nil if there is nothing to do. Only one step may be under way.
func (rt *Retention) NextSweep() *SweepJob {
	g := &rt.log.garbage
	if rt.member.role == RoleFailed || rt.log.writes.done < rt.log.loadOp {
		return nil
	}
	// The first entry stays, because a reset reads the log's position from it.
	first, limit := rt.log.hard.First+1, min(rt.log.commit, rt.log.durable)
	if g.active = g.active.within(first, limit); len(g.active) == 0 {
		g.active, g.pending = g.pending.within(first, limit), g.pending.within(max(first, limit), ^logformat.LSN(0))
	}
	if len(g.active) == 0 && !g.pinsDue {
		return nil
	}
	job := &SweepJob{
		Partition: rt.log.id, loadOp: rt.log.loadOp, limit: limit, cat: rt.log.cat, terms: slices.Clone(rt.log.hist.Starts), ranges: slices.Clone(g.active),
		nextPin: g.nextPin, allPins: g.pinsDue, round: g.round,
		streams: make(map[ids.StreamID]*sweptStream, len(rt.log.streams)), producers: map[logformat.ProducerKey]*logformat.ProducerRecord{},
	}
	for s, st := range rt.log.streams {
		start := st.removedBelow()
		job.streams[s] = &sweptStream{start: start, cut: start}
		if len(st.open) > 0 {
			job.streams[s].cut = min(start, st.open[0].first)
		}
	}
	return job
}

// Swept applies the result of a step, and reports whether it wrote anything.
func (rt *Retention) Swept(job *SweepJob) bool {
	g := &rt.log.garbage
	if rt.log.loadOp != job.loadOp || rt.member.role == RoleFailed {
		return false
	}
	changed := len(job.muts) > 0 || len(g.active) > 0
	g.active = job.ranges
	if g.round == job.round { // otherwise the examination was restarted meanwhile
		g.nextPin = job.nextPin
		g.pinsDue = g.pinsDue && !(job.allPins && job.nextPin == 0)
	}
	if changed {
		// The state carries the commit LSN, from which recovery expects an index without gaps.
		rt.log.write(append(job.muts, rt.log.garbage.mutation(rt.log.id), rt.log.stateMut())...)
	}
	return changed
}

// Run reads the index and collects the deletions. It needs two iterators over the same partition.
func (j *SweepJob) Run(it, lookup StoreIter) error {
	pinned, err := j.sweepRanges(it, lookup)
	if err != nil {
		return err
	}
	budget := sweepPins + 2*pinned
	if j.allPins {
		budget = sweepEntries
	}
	return j.sweepPins(it, lookup, budget)
}

// sweepRanges examines the entries in the ranges that may have garbage, and returns how many it pinned.
func (j *SweepJob) sweepRanges(it, lookup StoreIter) (pinned int, err error) {
	var run []logformat.LSN // entries to delete, with no other entry between them
	for budget := sweepEntries; len(j.ranges) > 0 && budget > 0; {
		r := &j.ranges[0]
		for ok := it.SeekGE(logformat.IndexKey(j.Partition, r.lo)); budget > 0; ok = it.Next() {
			lsn, inIndex := j.lsnAt(it, ok, logformat.KeyIndex)
			if !inIndex || lsn >= r.hi {
				j.ranges = j.ranges[1:]
				break
			}
			r.lo, budget = lsn+1, budget-1
			v, err := j.verdict(it.Value(), lookup)
			if err != nil {
				return 0, err
			}
			if v == deleteEntry {
				run = append(run, lsn)
				continue
			}
			run = j.delete(run)
			if v == pinEntry {
				j.muts = append(j.muts, logformat.Mutation{Key: logformat.PinKey(j.Partition, lsn), Value: []byte{logformat.Version}})
				pinned++
			}
		}
		run = j.delete(run)
		if err := it.Error(); err != nil {
			return 0, err
		}
	}
	return pinned, nil
}

// delete deletes a run of entries, and returns the slice for reuse.
func (j *SweepJob) delete(run []logformat.LSN) []logformat.LSN {
	if len(run) >= minRangeDelete {
		j.muts = append(j.muts, logformat.Mutation{Key: logformat.IndexKey(j.Partition, run[0]), End: logformat.IndexKey(j.Partition, run[len(run)-1]+1)})
		return run[:0]
	}
	for _, lsn := range run {
		j.muts = append(j.muts, logformat.Mutation{Key: logformat.IndexKey(j.Partition, lsn)})
	}
	return run[:0]
}

// sweepPins examines pinned entries again, continuing where the last step stopped.
func (j *SweepJob) sweepPins(it, lookup StoreIter, budget int) error {
	for ok := it.SeekGE(logformat.PinKey(j.Partition, j.nextPin)); budget > 0; ok, budget = it.Next(), budget-1 {
		lsn, isPin := j.lsnAt(it, ok, logformat.KeyPin)
		if !isPin {
			j.nextPin = 0
			break
		}
		j.nextPin = lsn + 1
		v := keepEntry // if the entry is missing, only the pin is deleted
		if at, found := j.lsnAt(lookup, lookup.SeekGE(logformat.IndexKey(j.Partition, lsn)), logformat.KeyIndex); found && at == lsn {
			var err error
			if v, err = j.verdict(lookup.Value(), lookup); err != nil {
				return err
			}
		} else if err := lookup.Error(); err != nil {
			return err
		}
		if v == deleteEntry {
			j.muts = append(j.muts, logformat.Mutation{Key: logformat.IndexKey(j.Partition, lsn)})
		}
		if v != pinEntry {
			j.muts = append(j.muts, logformat.Mutation{Key: logformat.PinKey(j.Partition, lsn)})
		}
	}
	return it.Error()
}

// lsnAt returns the LSN in the iterator's key, if the key is of the given kind and belongs to the job's partition.
func (j *SweepJob) lsnAt(it StoreIter, positioned bool, kind string) (logformat.LSN, bool) {
	if !positioned {
		return 0, false
	}
	p, _ := logformat.PartitionOf(it.Key())
	lsn, ok := logformat.ParseLSNKey(it.Key(), kind)
	return lsn, ok && p == j.Partition
}

// sweepVerdict is what a sweep does with an index entry.
type sweepVerdict uint8

const (
	keepEntry sweepVerdict = iota
	pinEntry               // keep it for now, and examine it again
	deleteEntry
)

// verdict decides about an encoded index entry. It moves lookup.
func (j *SweepJob) verdict(encoded []byte, lookup StoreIter) (sweepVerdict, error) {
	h, _, err := logformat.DecodeIndex(encoded)
	if err != nil {
		return keepEntry, err
	}
	i := sort.Search(len(j.terms), func(i int) bool { return j.terms[i].First >= h.LSN })
	st := j.streams[h.Stream]
	switch {
	case i < len(j.terms) && j.terms[i].First == h.LSN: // a learner derives the term history from it
		return keepEntry, nil
	case j.cat.Dropped(h.Stream):
		return deleteEntry, nil
	case st == nil || h.End() > st.start:
		return keepEntry, nil
	}
	if err := j.findCut(h.Stream, st, lookup); err != nil {
		return keepEntry, err
	}
	if h.End() >= st.cut { // includes the last entry of an emptied log, which tells a learner where the stream continues
		return pinEntry, nil
	}
	if named, err := j.producerNeeds(&h, lookup); named || err != nil {
		return pinEntry, err
	}
	return deleteEntry, nil
}

// findCut lowers a stream's cut to the beginning of the transactions that span its start. A learner must see them whole, or it
// would miscalculate the last stable offset.
func (j *SweepJob) findCut(s ids.StreamID, st *sweptStream, lookup StoreIter) error {
	if st.exact {
		return nil
	}
	st.exact = true
	end := string(logformat.EndedKey(j.Partition, s+1, 0))
	for ok := lookup.SeekGE(logformat.EndedKey(j.Partition, s, st.start)); ok && string(lookup.Key()) < end; ok = lookup.Next() {
		var t logformat.EndedTransaction
		if err := t.Decode(lookup.Value()); err != nil {
			return err
		}
		if st.cut = min(st.cut, t.First); t.Stable >= st.start {
			break
		}
	}
	return lookup.Error()
}

// producerNeeds reports whether a learner needs an entry to arrive at the same record of its producer.
func (j *SweepJob) producerNeeds(h *logformat.Header, lookup StoreIter) (bool, error) {
	if !h.Idempotent() {
		return false, nil
	}
	k := logformat.ProducerKey{Stream: h.Stream, ID: h.Producer}
	rec, known := j.producers[k]
	if !known {
		if key := logformat.ProducerStoreKey(j.Partition, k); lookup.SeekGE(key) && string(lookup.Key()) == string(key) {
			rec = &logformat.ProducerRecord{}
			if err := rec.Decode(lookup.Value()); err != nil {
				return false, err
			}
		}
		if err := lookup.Error(); err != nil {
			return false, err
		}
		j.producers[k] = rec
	}
	switch {
	case rec == nil:
		return false, nil
	case rec.Len == 0 || rec.Results[0].LSN > j.limit: // a truncation may leave, or has left, a record that depends on an earlier batch
		return true, nil
	case h.LSN >= rec.Results[0].LSN:
		return true, nil
	}
	// Markers do not repeat the sequence number, so the last batch with records may be needed too.
	return rec.Kafka != nil && !h.Flags.Has(logformat.FlagControl) && h.ProducerEpoch == rec.Kafka[0].Epoch && h.LastSequence() == rec.Kafka[0].Last, nil
}
