package replay

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/progress"
)

// bufferBytes is about how much is read ahead in all logs together.
const bufferBytes = 4 << 20

// log is one partition of a log, with the batches that have been read ahead.
type log struct {
	def     *internalv1.StreamDef
	next    *internalv1.RecordsRequest
	batches []*internalv1.RecordsResponse // empty at the end
	scans   []*scan
}

// scan decodes a log for one source.
type scan struct {
	*source
	decoder *formats.Decoder
	rows    *record.Delta
}

func (l *log) isTable() bool { return len(l.def.Stream.PrimaryKey) > 0 }

// addScans makes a source read the records of the stream def, which are in the log of stored.
func (r *Replay) addScans(s *source, def, stored *internalv1.StreamDef) error {
	for _, partition := range s.Slots {
		p := uint32(partition)
		decoder, err := dataflow.NewDecoder(formats.SchemaAt(def.Stream, s.Log.Stream.Schema), s.Log.Columns)
		if err != nil {
			return err
		}
		decoder.AvroSource = r.cfg.Avro
		at := slices.IndexFunc(r.logs, func(l *log) bool { return l.next.Stream == stored.Stream.Id && l.next.Partition == p })
		if at < 0 {
			at, r.logs = len(r.logs), append(r.logs, &log{def: stored, next: &internalv1.RecordsRequest{Stream: stored.Stream.Id, Partition: p, MaxTick: uint64(r.cfg.Until)}})
		}
		r.logs[at].scans = append(r.logs[at].scans, &scan{s, decoder, record.NewDelta(decoder.Schema(), 0)})
	}
	return nil
}

// openLogs reads the first batches, and chooses Start: the earliest tick from which a stream's history is known. The earlier records of tables
// count as their rows at that tick.
func (r *Replay) openLogs() error {
	created, retained := map[uint64]ids.Tick{}, map[uint64]ids.Tick{} // by log; only a log that has lost records is in retained
	hasStreams := slices.ContainsFunc(r.logs, func(l *log) bool { return !l.isTable() })
	for _, l := range r.logs {
		if l.next.MaxBytes = uint32(bufferBytes / len(r.logs)); !l.isTable() {
			l.next.AfterTick = uint64(r.cfg.Since)
		}
		if err := r.read(l); err != nil {
			return err
		}
		id := l.next.Stream
		if !l.isTable() || !hasStreams {
			created[id] = ids.Tick(l.def.CreatedTick)
		}
		if len(l.batches) > 0 && l.batches[0].BaseOffset > 0 {
			retained[id] = min(cmp.Or(retained[id], progress.MaxTick), ids.Tick(l.batches[0].Tick)-1)
		}
	}
	r.Start = r.cfg.Until
	for id, tick := range created {
		r.Start = min(r.Start, max(tick, retained[id], r.cfg.Since, 1))
	}
	for _, l := range r.logs {
		if len(l.batches) > 0 && !l.isTable() {
			r.Start = min(r.Start, ids.Tick(l.batches[0].Tick))
		}
	}
	return nil
}

func (r *Replay) read(l *log) (err error) {
	if l.next.Stream >= r.cfg.FirstNewID {
		return nil
	}
	l.batches, l.next.Offset, err = r.cfg.Read(l.next)
	for _, b := range l.batches {
		r.stateBytes += int64(len(b.Raw))
	}
	return cmp.Or(err, r.watch(0))
}

func (r *Replay) nextBatchTick() ids.Tick {
	next := progress.MaxTick
	for _, l := range r.logs {
		if len(l.batches) > 0 {
			next = min(next, ids.Tick(l.batches[0].Tick))
		}
	}
	return next
}

// feed passes the records of a log up to a tick to its sources.
func (r *Replay) feed(l *log, tick ids.Tick) (err error) {
	for err == nil && len(l.batches) > 0 && ids.Tick(l.batches[0].Tick) <= tick {
		b := l.batches[0]
		for _, s := range l.scans {
			if err := r.decode(s, ids.PartitionID(l.next.Partition), b, tick); err != nil {
				return err
			}
		}
		r.Records, r.stateBytes = r.Records+int64(b.Count), r.stateBytes-int64(len(b.Raw))
		if l.batches[0], l.batches = nil, l.batches[1:]; len(l.batches) == 0 {
			err = r.read(l)
		}
	}
	return err
}

func (r *Replay) decode(s *scan, p ids.PartitionID, b *internalv1.RecordsResponse, tick ids.Tick) error {
	if s.view.endedBefore(tick) {
		return nil
	}
	s.rows.Reset()
	meta, dead := formats.Meta{Partition: p, BaseOffset: ids.Offset(b.BaseOffset), Tick: ids.Tick(b.Tick), TimeMicros: b.TimeUs, Schema: b.Schema, Kafka: b.Kafka}, 0
	if err := s.decoder.Decode(b.Raw, meta, s.rows, func(ids.Offset, []byte, bool, []byte, error) { dead++ }); err != nil {
		return err
	}
	first := s.positions[p].LastTick == 0
	s.positions[p] = progress.Position{LastTick: meta.Tick, HasEvent: s.decoder.HasEventTime, MaxEvent: s.decoder.MaxEventTime}
	if s.Log.Table {
		if s.rows.N+dead < int(b.Count) || first && b.BaseOffset > 0 {
			r.Compacted[s.view.Name] = true
		}
		// The last record of a key wins. Offsets do not give that order across transactions, or after a key has moved to another partition.
		for i := range s.rows.N {
			s.rows.Cols[len(s.rows.Cols)-1].Ints[i] = int64(b.Tick)
		}
		if err := r.watch(s.rows.Bytes()); err != nil { // the operator does not report the rows that it gathers
			return err
		}
	}
	// A view with start = 'now' that does not exist yet is rehearsed on all records.
	if def := s.view.Def; def.StartNow && b.Tick <= cmp.Or(def.StartTick, def.CreatedTick) && (def.StartTick != 0 || def.Id < r.cfg.FirstNewID) {
		return nil
	}
	return s.send(tick, s.rows)
}
