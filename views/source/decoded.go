package source

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lru"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/graph"
)

// decodedBatches remembers, within a bound, what the newest batches of the logs decode to, so that a record which many
// views read as it comes is decoded once. What only one source reads isn't kept.
type decodedBatches struct {
	limit int64 // bytes
	avro  formats.AvroSource
	valid func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) // see Deps.Valid

	mu      sync.Mutex
	logs    map[logKey]*sharedLog
	batches lru.Map[batchKey, *decodedBatch]

	streams atomic.Pointer[map[ids.StreamID]*streamv1.Stream] // as they are defined now; nil: not known
}

// learn applies changes of the streams' definitions.
func (d *decodedBatches) learn(changes []catalog.Change[*internalv1.StreamDef]) {
	streams := map[ids.StreamID]*streamv1.Stream{}
	if known := d.streams.Load(); known != nil {
		streams = maps.Clone(*known)
	}
	for _, c := range changes {
		if c.New == nil {
			delete(streams, ids.StreamID(c.ID))
		} else {
			streams[ids.StreamID(c.ID)] = c.New.Stream
		}
	}
	d.streams.Store(&streams)
}

// decoder returns one for a log that knows all schemas of the stream that this node has heard of; the columns are those of the
// schema that the view was compiled with.
func (d *decodedBatches) decoder(l *graph.Log, columns []string) (*formats.Decoder, error) {
	def := l.Stream
	if streams := d.streams.Load(); streams != nil && (*streams)[l.ID] != nil {
		def = formats.SchemaAt((*streams)[l.ID], def.Schema)
	}
	dec, err := dataflow.NewDecoder(def, columns)
	if err == nil {
		dec.AvroSource = d.avro
	}
	return dec, err
}

// noteDecoded reports a batch as valid if each of its records has become a row. The batches of transactions are decoded with the tick of their
// commit, so they are left out where the tick may matter: in streams, and for Avro.
func (d *decodedBatches) noteDecoded(p ids.PartitionID, l *graph.Log, b *logformat.Batch, rows int) {
	if d.valid == nil || rows != int(b.Count) || l == nil || l.ID == 0 || l.TimesOnly || l.Stream.Source != nil || l.Stream.Log != 0 {
		return
	}
	if b.Transactional && (len(l.Stream.PrimaryKey) == 0 || l.Stream.Avro != nil) {
		return
	}
	d.valid(p, l.ID, b.BaseOffset, b.BaseOffset+ids.Offset(b.Count))
	if b.Visible > b.BaseOffset { // the marker has no records, and would otherwise leave a gap after each transaction
		d.valid(p, l.ID, b.Visible, b.Visible+1)
	}
}

// logKey names a stream's log in one partition, as it is read by one of the stream's schemas.
type logKey struct {
	p      ids.PartitionID
	stream ids.StreamID
	schema uint32
	rules  int // the number of earlier time rules, which determine the watermark
}

func logKeyOf(p ids.PartitionID, l *graph.Log) logKey {
	return logKey{p, l.ID, l.Stream.Schema, len(l.Stream.EarlierTimeRules)}
}

type batchKey struct {
	logKey
	offset ids.Offset
}

// sharedLog is a log with the sources that read its records.
type sharedLog struct {
	readers int
	wanted  map[string]int // how many of them read a column
	columns *columnSet     // all that are wanted; nil after a change

	mu      sync.Mutex // held while a batch is decoded
	dec     *formats.Decoder
	decodes *columnSet // what dec makes
}

// columnSet is an immutable list of columns; who has the same one needs no look at the names.
type columnSet struct{ names []string }

// decodedBatch is what a batch decodes to, for any reader at the same event time. It doesn't change once it is made.
type decodedBatch struct {
	key     batchKey
	made    sync.Once
	bytes   int64
	failed  bool
	columns *columnSet
	rows    *record.Delta
	cost    int // see batchCost
	before  eventTime
	after   eventTime
}

// eventTime is the highest event time that a decoder has seen.
type eventTime struct {
	has    bool
	micros int64
}

func newDecodedBatches(limit int64) *decodedBatches {
	return &decodedBatches{limit: limit, logs: map[logKey]*sharedLog{}}
}

// shareable tells whether what a source reads can be shared: the records of a log, which it wants and which cost something
// to decode.
func shareable(l *graph.Log) bool {
	return l != nil && l.ID != 0 && !l.TimesOnly && !l.Table && l.Stream.Source == nil
}

// add counts a source that reads a log.
func (d *decodedBatches) add(p ids.PartitionID, l *graph.Log) {
	if !shareable(l) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	k := logKeyOf(p, l)
	log := d.logs[k]
	if log == nil {
		log = &sharedLog{wanted: map[string]int{}}
		d.logs[k] = log
	}
	log.readers++
	for _, c := range l.Columns {
		if log.wanted[c]++; log.wanted[c] == 1 {
			log.columns = nil
		}
	}
}

// remove takes a source back that add counted.
func (d *decodedBatches) remove(p ids.PartitionID, l *graph.Log) {
	if !shareable(l) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	k := logKeyOf(p, l)
	log := d.logs[k]
	for _, c := range l.Columns {
		if log.wanted[c]--; log.wanted[c] == 0 {
			delete(log.wanted, c)
			log.columns = nil
		}
	}
	if log.readers--; log.readers == 0 {
		delete(d.logs, k)
		for key := range d.batches.All {
			if key.logKey == k {
				d.batches.Delete(key)
			}
		}
	}
}

// get returns what a batch decodes to; nil when the reader has to decode it itself. The rows are shared: they must not be
// changed.
func (d *decodedBatches) get(p ids.PartitionID, l *graph.Log, before eventTime, b *logformat.Batch) *decodedBatch {
	if !shareable(l) {
		return nil
	}
	k := batchKey{logKeyOf(p, l), b.BaseOffset}
	d.mu.Lock()
	log := d.logs[k.logKey]
	if log == nil || log.readers < 2 {
		d.mu.Unlock()
		return nil
	}
	if log.columns == nil {
		log.columns = newColumnSet(log.wanted)
	}
	columns := log.columns
	batch := d.batches.Get(k)
	if batch == nil {
		batch = &decodedBatch{key: k, before: before, columns: columns}
		d.batches.Put(k, batch, 0)
	}
	d.mu.Unlock()

	// Decode without mu, so that only the readers of this batch wait.
	batch.made.Do(func() {
		batch.failed = log.decode(d, batch, l, b) != nil
		d.keep(batch)
	})
	if batch.failed || batch.before != before {
		return nil
	}
	return batch
}

func newColumnSet(wanted map[string]int) *columnSet {
	c := &columnSet{names: make([]string, 0, len(wanted))}
	for name := range wanted {
		c.names = append(c.names, name)
	}
	slices.Sort(c.names)
	return c
}

// decodedEntryBytes is the size of a cache entry without its columns.
const decodedEntryBytes = 320

// keep charges a decoded batch to the cache and evicts the least recently used ones. For a batch of a few records, the column
// headers are larger than the values.
func (d *decodedBatches) keep(batch *decodedBatch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.batches.Peek(batch.key) != batch {
		return // dropped meanwhile
	}
	batch.bytes = decodedEntryBytes
	if batch.rows != nil {
		batch.bytes += batch.rows.Bytes() + int64(len(batch.rows.Cols))*int64(unsafe.Sizeof(record.Column{}))
	}
	d.batches.Put(batch.key, batch, batch.bytes)
	d.batches.Trim(d.limit, nil)
}

func (d *decodedBatches) size() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.batches.Bytes()
}

func (s *sharedLog) decode(d *decodedBatches, batch *decodedBatch, l *graph.Log, b *logformat.Batch) error {
	raw, err := b.Decompressed(nil)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.decodes != batch.columns {
		if s.dec, err = d.decoder(l, batch.columns.names); err != nil {
			s.decodes = nil
			return err
		}
		s.decodes = batch.columns
	}
	s.dec.HasEventTime, s.dec.MaxEventTime = batch.before.has, batch.before.micros
	rows := record.NewDelta(s.dec.Schema(), int(b.Count))
	if err := s.dec.Decode(raw, b.Meta(batch.key.p), rows, nil); err != nil {
		s.decodes = nil // it may lack a new schema
		return err
	}
	d.noteDecoded(batch.key.p, l, b, rows.N)
	batch.rows, batch.cost = rows, batchCost(b, len(raw), madeBytes(rows))
	batch.after = eventTime{s.dec.HasEventTime, s.dec.MaxEventTime}
	return nil
}

// findColumns finds the columns of a shared batch that a source wants; false: the batch lacks one of them, since it was decoded before
// the source came.
func (s *Source) findColumns(batch *decodedBatch) bool {
	if s.shared != batch.columns {
		at := make([]int, 0, len(s.plan.Log.Columns))
		for _, name := range s.plan.Log.Columns {
			i, ok := slices.BinarySearch(batch.columns.names, name)
			if !ok {
				return false
			}
			at = append(at, i)
		}
		s.shared, s.sharedAt = batch.columns, at
	}
	return true
}
