package partition

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// Archive is the partitions that this node leads as they are when a tick closes, for a backup. It is made in two steps. What NewArchive takes is from before the tick is
// issued, so that producers' records, of which only the newest state is stored, know of nothing that came after it; Cut adds what came up to the tick.
//
// Snapshots of the store keep all that until Close, whatever retention does meanwhile.
type Archive struct {
	backups       *Backups
	before, after *storage.Snapshot
	parts         map[ids.PartitionID]*archived
	closed        atomic.Bool
}

// archived is one partition of an Archive.
type archived struct {
	id   ids.PartitionID
	hd   *hosted
	term logformat.Term // of this node as its primary: as long as it lasts, nothing is taken back

	first, end logformat.LSN // the entries that there are up to the tick; end is below first when there are none
	known      logformat.LSN // of these, what `before` has
	endBytes   uint64        // of all entries up to the tick
	liveBytes  uint64        // see LiveBytes
	hist       logformat.History
	later      overlay // what the entries behind known change
	streams    []replica.StreamExtent
}

// Close releases the archive's snapshots. Nothing may be read from it any more.
func (a *Archive) Close() error {
	if !a.closed.Swap(true) {
		a.backups.open.Add(-1)
		a.backups.end(a)
	}
	err := a.before.Close()
	if a.after != nil {
		if cerr := a.after.Close(); err == nil {
			err = cerr
		}
	}
	return err
}

// Partitions returns what the archive has, by number.
func (a *Archive) Partitions() []ids.PartitionID { return slices.Sorted(maps.Keys(a.parts)) }

// HasPartition tells whether the archive has a partition.
func (a *Archive) HasPartition(p ids.PartitionID) bool { return a.parts[p] != nil }

// Closed tells whether all partitions have closed a tick. Errors: NotPrimary when one has moved: then the archive is worth nothing.
func (a *Archive) Closed(t ids.Tick) (bool, error) {
	for _, p := range a.parts {
		p.hd.mu.Lock()
		r := p.hd.r
		closed, hasClosed := r.Sequencer().ClosedTick()
		same := !r.Removed() && r.Role() == replica.RolePrimary && r.Term() == p.term
		p.hd.mu.Unlock()
		if !same {
			return false, fault.New(fault.NotPrimary, "partition %d has a new primary", p.id)
		}
		if !hasClosed || closed < t {
			return false, nil
		}
	}
	return true, nil
}

// Cut ends the logs behind the last entry of a tick that is Closed, and was issued after NewArchive returned.
func (a *Archive) Cut(t ids.Tick) error {
	a.after = a.backups.store.Snapshot()
	a.backups.cut(a)
	for _, id := range a.Partitions() {
		if err := a.cut(a.parts[id], t); err != nil {
			return fault.Wrap(fault.KindOf(err), err, "partition %d", id)
		}
	}
	return nil
}

// cut finds out what the entries up to the tick that came since NewArchive have changed, by giving them to a replica that was loaded from the
// snapshot before them, as they would come from a primary.
func (a *Archive) cut(p *archived, t ids.Tick) error {
	r := replica.New(p.id, a.backups.node, a.backups.boot, a.backups.opt, logformat.ProducerLoader(a.before, p.id), a.backups.producerCache)
	if err := load(r, a.before); err != nil {
		return err
	}
	if r.Role() == replica.RoleFailed {
		return r.Status().Err
	}
	loaded := r.Index()
	p.first, p.known = loaded.First, loaded.Last
	it, err := a.after.Iter(logformat.IndexKey(p.id, loaded.Last+1), logformat.IndexKey(p.id, ^logformat.LSN(0)))
	if err != nil {
		return err
	}
	defer it.Close()
	batches, err := a.after.Iter(storage.LogPartitionRange(p.id))
	if err != nil {
		return err
	}
	defer batches.Close()
	incomplete := map[ids.StreamID]bool{}
	for ok := it.First(); ok; ok = it.Next() {
		h, _, err := logformat.DecodeIndex(it.Value())
		if err != nil {
			return err
		}
		if h.Tick > t {
			break
		}
		e := logformat.Entry{Header: h}
		copy(e.Encoded[:], it.Value())
		key := storage.LogKey(p.id, h.Stream, h.Base)
		e.Gone = !batches.SeekGE(key) || !bytes.Equal(batches.Key(), key) // a moment ago, by TrimTo or DROP
		changes, err := r.Replay(e)
		if err != nil {
			return err
		}
		if e.Gone {
			incomplete[h.Stream] = true
		}
		p.later.apply(slices.DeleteFunc(changes, func(m logformat.Mutation) bool { return describesCopy(p.id, m.Key) }))
	}
	if err := it.Error(); err != nil {
		return err
	}
	index := r.Index()
	if index.LastTick > t {
		return fault.New(fault.Internal, "its log had entries of tick %d before tick %d was issued", index.LastTick, t)
	}
	p.end, p.hist, p.endBytes, p.liveBytes = index.Last, index.Terms, index.Bytes, index.LiveBytes
	p.streams = r.StreamExtents()
	for i := range p.streams {
		p.streams[i].Incomplete = incomplete[p.streams[i].Stream]
	}
	return nil
}

// Extent returns which entries of a partition there are up to the tick; last is below first when there are none.
func (a *Archive) Extent(p ids.PartitionID) (first, last logformat.LSN) {
	return a.parts[p].first, a.parts[p].end
}

// Bytes returns about how many bytes the payloads from an LSN on have.
func (a *Archive) Bytes(id ids.PartitionID, from logformat.LSN) (uint64, error) {
	p := a.parts[id]
	if from > p.end {
		return 0, nil
	}
	it, err := a.after.Iter(logformat.IndexKey(id, from), logformat.IndexKey(id, p.end+1))
	if err != nil {
		return 0, err
	}
	defer it.Close()
	if !it.First() {
		return 0, it.Error() // retention has just removed them
	}
	h, _, err := logformat.DecodeIndex(it.Value())
	return min(p.endBytes-min(h.TotalBytes, p.endBytes), p.liveBytes), err
}

// LiveBytes returns an upper bound for the size of the batches that a partition retains up to the tick, including their headers.
func (a *Archive) LiveBytes(id ids.PartitionID) uint64 { return a.parts[id].liveBytes }

// Streams returns what a partition has of each stream up to the tick.
func (a *Archive) Streams(p ids.PartitionID) []replica.StreamExtent { return a.parts[p].streams }

// Has tells whether the partition's log has the entry of this number and term, and so all before it as who has it knows them.
func (a *Archive) Has(p ids.PartitionID, lsn logformat.LSN, epoch ids.Epoch, boot uint64) bool {
	part := a.parts[p]
	return part != nil && lsn >= part.first && lsn <= part.end && part.hist.At(lsn) == logformat.Term{Epoch: epoch, Boot: boot}
}

// EntryWriter receives the log of a backup.
type EntryWriter interface {
	// File receives a part of a column file. The sealed entries that need the file follow its last part.
	File(*internalv1.ColumnFilePart) error
	// Entry receives the next entry, which is not used again. If it returns endsRun, later entries must not need the files so far.
	Entry(lsn logformat.LSN, term logformat.Term, e *internalv1.LogEntry) (endsRun bool, err error)
}

// Entries writes a partition's entries from an LSN on, in order. Without files, sealed batches are rebuilt.
func (a *Archive) Entries(ctx context.Context, id ids.PartitionID, from logformat.LSN, files bool, w EntryWriter) error {
	p := a.parts[id]
	x := &exporter{store: a.backups.store, rebuilt: a.backups.rebuilt, hd: p.hd}
	if files {
		x.sent = map[ids.StreamID]sentFile{}
	}
	from = max(from, p.first)
	// What came later may be gone from the newer snapshot, and what was there before isn't in the older one.
	for _, part := range []struct {
		r    *storage.Snapshot
		last logformat.LSN
	}{{a.before, min(p.known, p.end)}, {a.after, p.end}} {
		if from > part.last {
			continue
		}
		if err := a.entries(ctx, part.r, p, from, part.last, x, w); err != nil {
			return err
		}
		from = part.last + 1
	}
	return nil
}

func (a *Archive) entries(ctx context.Context, r *storage.Snapshot, p *archived, from, last logformat.LSN, x *exporter, w EntryWriter) (err error) {
	it, err := r.Iter(logformat.IndexKey(p.id, from), logformat.IndexKey(p.id, last+1))
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	for ok := it.First(); ok; ok = it.Next() {
		h, _, err := logformat.DecodeIndex(it.Value())
		if err != nil {
			return err
		}
		if h.LSN != from && from > p.known { // sweeps pause during a backup, so only older entries can have gaps
			return fault.New(fault.Corrupted, "partition %d: the index has batch %d where batch %d is expected", p.id, h.LSN, from)
		}
		e, file, err := a.export(ctx, x, r, &h)
		if err == nil && file != nil {
			err = file.Send(func(part *internalv1.ColumnFilePart) error {
				return cmp.Or(awaitCopy(ctx, a.backups.copyLimit, len(part.Data)), w.File(part))
			})
		}
		if err != nil {
			return err
		}
		e.Skipped = uint64(h.LSN - from)
		if err := awaitCopy(ctx, a.backups.copyLimit, len(e.Payload)+logformat.HeaderLen); err != nil {
			return err
		}
		if endsRun, err := w.Entry(h.LSN, h.Term, e); err != nil {
			return err
		} else if endsRun {
			clear(x.sent)
		}
		from = h.LSN + 1
	}
	if err := it.Error(); err != nil {
		return err
	}
	if from <= last {
		return fault.New(fault.Corrupted, "partition %d: the index ends at batch %d, not %d", p.id, from-1, last)
	}
	return nil
}

// export is exporter.entry that waits for the repair of a damaged batch. The backup's snapshot keeps the damage, so it then reads a new one.
func (a *Archive) export(ctx context.Context, x *exporter, snapshot *storage.Snapshot, head *logformat.Header) (*internalv1.LogEntry, *logformat.ShippedFile, error) {
	e, file, err := x.entry(snapshot, head)
	if fault.KindOf(err) != fault.Corrupted {
		return e, file, err
	}
	if err := awaitRepair(ctx, x.hd.ReportDamage(err)); err != nil && !errors.Is(err, errResealed) {
		return nil, nil, err
	}
	snapshot = a.backups.store.Snapshot()
	defer snapshot.Close()
	if e, file, err = x.entry(snapshot, head); err == nil && e.Gone {
		err = errResealed
	}
	return e, file, x.hd.ReportDamage(err)
}

// archiveChunk is about how large chunks of pairs are, in bytes.
const archiveChunk = 1 << 20

// Facts calls fn with what the store has of a partition beside its entries, as of the tick, in chunks of storage.Export. A chunk is valid during the call.
func (a *Archive) Facts(id ids.PartitionID, fn func(chunk []byte) error) error {
	lo, hi := storage.PartitionRange(id)
	return a.facts(id, fn, [][2][]byte{{lo, hi}})
}

// CurrentFacts is Facts without the ended transactions, whose number grows with the log.
func (a *Archive) CurrentFacts(id ids.PartitionID, fn func(chunk []byte) error) error {
	lo, hi := storage.PartitionRange(id)
	ended, after := storage.PrefixRange(storage.ReplicaKey(id, logformat.KeyEnded))
	return a.facts(id, fn, [][2][]byte{{lo, ended}, {after, hi}})
}

// Transactions is Facts for the transactions whose markers are at or after an LSN.
func (a *Archive) Transactions(id ids.PartitionID, from logformat.LSN, fn func(chunk []byte) error) error {
	p := a.parts[id]
	if from <= p.first {
		lo, hi := storage.PrefixRange(storage.ReplicaKey(id, logformat.KeyEnded))
		return a.facts(id, fn, [][2][]byte{{lo, hi}})
	}
	markers := map[ids.StreamID]ids.Offset{}
	if err := firstMarkers(a.before, id, from, min(p.known, p.end), markers); err != nil {
		return err
	}
	if err := firstMarkers(a.after, id, max(from, p.known+1), p.end, markers); err != nil {
		return err
	}
	var ranges [][2][]byte
	for _, s := range slices.Sorted(maps.Keys(markers)) {
		ranges = append(ranges, [2][]byte{logformat.EndedKey(id, s, markers[s]), logformat.EndedKey(id, s+1, 0)})
	}
	return a.facts(id, fn, ranges)
}

// firstMarkers adds the offset of each stream's first marker among the entries from one LSN through another, unless the stream has one already.
func firstMarkers(r storage.Reader, p ids.PartitionID, from, last logformat.LSN, markers map[ids.StreamID]ids.Offset) error {
	if from > last {
		return nil
	}
	it, err := r.Iter(logformat.IndexKey(p, from), logformat.IndexKey(p, last+1))
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		h, _, err := logformat.DecodeIndex(it.Value())
		if err != nil {
			return err
		}
		if _, known := markers[h.Stream]; !known && h.Flags.Has(logformat.FlagControl) {
			markers[h.Stream] = h.Base
		}
	}
	return it.Error()
}

// facts exports the facts in ascending ranges of keys.
func (a *Archive) facts(id ids.PartitionID, fn func(chunk []byte) error, ranges [][2][]byte) error {
	w, later := storage.NewChunkWriter(archiveChunk, fn), a.parts[id].later.pairs()
	position := func(key []byte) int {
		i, _ := slices.BinarySearchFunc(later, string(key), func(x pair, k string) int { return strings.Compare(x.key, k) })
		return i
	}
	for _, r := range ranges {
		if err := a.mergeFacts(a.parts[id], r[0], r[1], later[position(r[0]):position(r[1])], w); err != nil {
			return err
		}
	}
	return w.Flush()
}

// mergeFacts merges two sorted sequences: what the store had before the tick, and the later changes up to the tick, which replace it.
func (a *Archive) mergeFacts(p *archived, lo, hi []byte, later []pair, w *storage.ChunkWriter) (err error) {
	it, err := a.before.Iter(lo, hi)
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	ok := it.First()
	for {
		ok, err = skipEntries(it, ok, p.id)
		if err != nil {
			return err
		}
		switch {
		case len(later) > 0 && (!ok || later[0].key <= string(it.Key())):
			if ok && later[0].key == string(it.Key()) {
				ok = it.Next()
			}
			if later[0].value != nil {
				err = w.Add([]byte(later[0].key), later[0].value)
			}
			later = later[1:]
		case !ok:
			return nil
		case p.later.removes(it.Key()):
			ok = it.Next()
		default:
			if err = w.Add(it.Key(), it.Value()); err == nil {
				err = it.Error()
			}
			ok = it.Next()
		}
		if err != nil {
			return err
		}
	}
}

// skipEntries skips the batches of logs, their index, and the keys that only describe this replica's copy of them.
func skipEntries(it *storage.Iter, ok bool, p ids.PartitionID) (bool, error) {
	for ok {
		if _, _, _, isLog := storage.ParseLogKey(it.Key()); isLog {
			_, hi := storage.LogPartitionRange(p)
			ok = it.SeekGE(hi)
		} else if _, isIndex := logformat.ParseIndexKey(it.Key()); isIndex {
			ok = it.SeekGE(logformat.IndexKey(p, ^logformat.LSN(0)))
		} else if s, _, isSummary := logformat.ParseSummaryKey(it.Key()); isSummary {
			ok = it.SeekGE(logformat.SummaryKey(p, s+1, 0, 0))
		} else if _, _, isColumnFile := storage.ParseColumnFileKey(it.Key()); isColumnFile {
			_, hi := storage.ColumnFileRange(p)
			ok = it.SeekGE(hi)
		} else if describesCopy(p, it.Key()) {
			ok = it.Next()
		} else {
			return true, nil
		}
	}
	return false, it.Error()
}

// describesCopy reports whether a key describes one replica's copy of the log, and would be wrong for a restored one.
func describesCopy(p ids.PartitionID, key []byte) bool {
	_, isPin := logformat.ParseLSNKey(key, logformat.KeyPin)
	_, isEarlyFile := logformat.ParseEarlyFileKey(key)
	return isPin || isEarlyFile || bytes.Equal(key, logformat.GarbageKey(p))
}

// overlay is what entries change of what a snapshot has beside entries and index.
type overlay struct {
	set    map[string][]byte // nil: deleted
	ranges [][2][]byte       // deleted from the snapshot
}

// apply adds the changes of one entry.
func (o *overlay) apply(changes []logformat.Mutation) {
	if o.set == nil {
		o.set = map[string][]byte{}
	}
	for _, m := range changes {
		if m.End == nil {
			o.set[string(m.Key)] = m.Value
			continue
		}
		o.ranges = append(o.ranges, [2][]byte{m.Key, m.End})
		maps.DeleteFunc(o.set, func(k string, _ []byte) bool { return k >= string(m.Key) && k < string(m.End) })
	}
}

type pair struct {
	key   string
	value []byte // nil: deleted
}

// pairs returns what was written, by key.
func (o *overlay) pairs() []pair {
	out := make([]pair, 0, len(o.set))
	for _, k := range slices.Sorted(maps.Keys(o.set)) {
		out = append(out, pair{k, o.set[k]})
	}
	return out
}

// removes tells whether a key of the snapshot is in a range that was deleted.
func (o *overlay) removes(key []byte) bool {
	return slices.ContainsFunc(o.ranges, func(r [2][]byte) bool { return bytes.Compare(key, r[0]) >= 0 && bytes.Compare(key, r[1]) < 0 })
}

// Segments calls fn for each segment that a partition's log names as of the tick.
func (a *Archive) Segments(id ids.PartitionID, fn func(tiering.SegmentFile) error) error {
	p := a.parts[id]
	for _, x := range p.streams {
		var own error
		visit, next := visitFiles(fn, &own), x.Start
		// As for the entries, the older snapshot has what retention has removed since, and the newer one what was appended.
		for _, snapshot := range []*storage.Snapshot{a.before, a.after} {
			err := logformat.ScanSegments(snapshot, id, x.Stream, next, func(g *logformat.Segment) bool {
				if g.At.LSN > p.end {
					return false
				}
				next = g.End
				return visit(g)
			})
			if err = cmp.Or(err, own); err != nil {
				return err
			}
		}
	}
	return nil
}
