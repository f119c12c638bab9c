package commits

import (
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// setBatchBytes is the approximate size of a Set's batches. A larger record gets its own batch.
const setBatchBytes = 1 << 20

// builders keeps the memory of uncompressed batches of up to twice that size, because growing a new one costs more than filling it.
var builders = sync.Pool{New: func() any { return new(formats.BatchBuilder) }}

// Placer prepares records as a plain append does; see ingest.Appender.
type Placer interface {
	// Place assigns records to the partitions of their stream.
	Place(*streamv1.Stream, formats.BatchBuilder) (map[ids.PartitionID]*formats.BatchBuilder, error)
	// Compress may replace the payload by a compressed one. It must not retain the old one.
	Compress(*millracev1.Batch)
}

// Set groups the rows and records that must commit together into the Writes of one commit. It is not safe for concurrent use.
type Set struct {
	applied *catalogcache.Applied
	widths  *catalogcache.Snapshot // places all rows, so that the batches of a log have one width
	placer  Placer

	order   []*logChanges
	byPlace map[logPlace]*logChanges
	last    *logChanges // of the last row
}

type logPlace struct {
	partition ids.PartitionID // of the cluster
	log       ids.StreamID
}

// logChanges is the part of a Set for one log.
type logChanges struct {
	placer Placer
	place  logPlace
	write  int // its index in Set.order
	stream *streamv1.Stream
	at     ids.PartitionID // in the stream
	width  int
	since  ids.Tick
	open   *formats.BatchBuilder // from builders; nil if there are no records since the last flush
	keys   []uint64              // of open
	saved  int                   // bytes that open's binary rows save by sharing a layout; counted, to bound the batch's size as JSON
	full   []Batch
	shared *logChanges // unchanged rows that are locked FOR SHARE; may be nil
}

// NewSet returns an empty set.
func NewSet(applied *catalogcache.Applied, placer Placer) *Set {
	return &Set{applied: applied, widths: applied.Snapshot(), placer: placer, byPlace: map[logPlace]*logChanges{}}
}

// AddRow adds the new version of a row that was read at tick since. value must come from a formats.Encoder of the table, and never from a client.
// A nil value deletes the row. It is fastest if the rows of a partition are adjacent.
func (s *Set) AddRow(table *streamv1.Stream, since ids.Tick, key, value []byte) error {
	l, err := s.logOfKey(table, key)
	if err != nil {
		return err
	}
	if l.since = since; value == nil {
		l.add(key, true, nil)
	} else if err := l.addRow(value); err != nil {
		return err
	}
	l.keys = append(l.keys, logformat.KeyHash(key))
	return nil
}

// ShareRow adds a row that must be unchanged since a tick. Several transactions may do so concurrently, because all write the same value.
func (s *Set) ShareRow(table *streamv1.Stream, since ids.Tick, key, value []byte) error {
	l, err := s.logOfKey(table, key)
	if err != nil {
		return err
	}
	if l.shared == nil {
		l.shared = &logChanges{placer: l.placer, place: l.place, stream: l.stream, at: l.at, width: l.width}
	}
	l.shared.since = since
	if err := l.shared.addRow(value); err != nil {
		return err
	}
	l.shared.keys = append(l.shared.keys, logformat.KeyHash(key))
	return nil
}

// AddRecords adds records to the partitions that a plain append would choose. If the stream is wider than the set knows, the batches state the old width,
// and are refused.
func (s *Set) AddRecords(stream *streamv1.Stream, records []*millracev1.Record) error {
	_, err := s.AddEncoded(stream, formats.EncodeRecords(records))
	return err
}

// Run is some consecutive records in a batch of a Set.
type Run struct {
	log          *logChanges
	batch        int
	first, count int
}

// Appended returns the position of the records, once the Writes of their set have been committed.
func (r Run) Appended(res Result) *millracev1.Appended {
	base := res.Bases[r.log.write][r.batch] + ids.Offset(r.first)
	return &millracev1.Appended{Partition: uint32(r.log.at), BaseOffset: uint64(base), Count: uint32(r.count), Tick: uint64(res.Tick)}
}

// AddEncoded is AddRecords for encoded records, and returns where it has put them.
func (s *Set) AddEncoded(stream *streamv1.Stream, records formats.BatchBuilder) (runs []Run, err error) {
	shares, err := s.placer.Place(stream, records)
	if err != nil {
		return nil, err
	}
	for _, p := range slices.Sorted(maps.Keys(shares)) {
		l, err := s.logOf(stream, p)
		if err != nil {
			return nil, err
		}
		for rest := shares[p]; rest.Count() > 0; {
			l.makeRoom(0)
			head := rest.Cut(setBatchBytes-l.open.Bytes()-l.saved, l.open.Count() == 0)
			if head.Count() > 0 {
				runs = append(runs, Run{l, len(l.full), l.open.Count(), head.Count()})
				l.open.AddAll(head)
				l.keys = AppendKeyHashes(l.keys, stream, head)
			}
			if rest.Count() > 0 {
				l.flush()
			}
		}
	}
	return runs, nil
}

// AppendKeyHashes appends the hashes of the keys of placed records, if they are for a table.
func AppendKeyHashes(dst []uint64, stream *streamv1.Stream, records formats.BatchBuilder) []uint64 {
	for it := formats.NewIter(records.Payload()); len(stream.PrimaryKey) > 0 && it.Next(); {
		key, _ := it.Key()
		dst = append(dst, logformat.KeyHash(key))
	}
	return dst
}

// Changes yields the stream and the key hashes of each batch. It omits rows that are only locked.
func (s *Set) Changes(yield func(*streamv1.Stream, []uint64) bool) {
	for _, l := range s.order {
		for _, b := range l.full {
			if !yield(l.stream, b.Keys) {
				return
			}
		}
		if l.open != nil && !yield(l.stream, l.keys) {
			return
		}
	}
}

// Writes completes the batches, and returns one Write for each log.
func (s *Set) Writes() (out []Write) {
	for _, l := range s.order {
		l.flush()
		w := Write{Partition: l.place.partition, Log: l.place.log, Since: l.since, Batches: l.full}
		if l.shared != nil {
			l.shared.flush()
			for _, b := range l.shared.full {
				claims := &replica.Claims{Since: l.shared.since, Relies: b.Keys}
				for _, key := range b.Keys {
					claims.Breaks = append(claims.Breaks, replica.SharedFact(key))
				}
				w.Batches = append(w.Batches, Batch{Batch: b.Batch, Claims: claims})
			}
		}
		out = append(out, w)
	}
	return out
}

// Stream returns the stream of the i-th of the Writes.
func (s *Set) Stream(i int) *streamv1.Stream { return s.order[i].stream }

func (s *Set) logOfKey(table *streamv1.Stream, key []byte) (l *logChanges, err error) {
	if l = s.last; l == nil || l.stream != table || l.at != ring.Partition(key, l.width) {
		s.last, err = s.logOf(table, ring.Partition(key, s.widths.PartitionsOf(table)))
	}
	return s.last, err
}

func (s *Set) logOf(stream *streamv1.Stream, p ids.PartitionID) (*logChanges, error) {
	at, log, ok := s.applied.Snapshot().Place(stream, int(p))
	if !ok {
		return nil, fault.New(fault.Unavailable, "partition %d of %q is not known on this node yet; retry", p, stream.Name)
	}
	place := logPlace{at, log}
	l := s.byPlace[place]
	if l == nil {
		l = &logChanges{placer: s.placer, place: place, write: len(s.order), stream: stream, at: p, width: s.widths.PartitionsOf(stream)}
		s.byPlace[place], s.order = l, append(s.order, l)
	}
	return l, nil
}

func (l *logChanges) add(key []byte, hasKey bool, value []byte) {
	l.makeRoom(len(key) + len(value))
	l.open.Add(key, hasKey, value)
}

func (l *logChanges) addRow(value []byte) error {
	l.makeRoom(len(value))
	before := l.open.Bytes()
	err := l.open.AddRow(l.stream, value)
	l.saved += max(before+len(value)-l.open.Bytes(), 0)
	return err
}

// makeRoom opens a batch that can take a record of the given size.
func (l *logChanges) makeRoom(bytes int) {
	if l.open != nil && l.open.Bytes()+l.saved+bytes > setBatchBytes {
		l.flush()
	}
	if l.open == nil {
		l.open = builders.Get().(*formats.BatchBuilder)
	}
}

// flush completes the open batch, if it has records.
func (l *logChanges) flush() {
	if l.open == nil {
		return
	}
	batch := l.open.Batch(l.at)
	batch.Schema, batch.Width = &l.stream.Schema, uint32(l.width)
	l.placer.Compress(batch)
	if l.open.Bytes() <= 2*setBatchBytes {
		if batch.Compression == millracev1.Compression_COMPRESSION_NONE {
			batch.Payload = slices.Clone(batch.Payload) // it is still the builder's memory
		}
		l.open.Reset()
		builders.Put(l.open)
	}
	l.full = append(l.full, Batch{Batch: batch, Keys: l.keys})
	l.open, l.keys, l.saved = nil, nil, 0
}
