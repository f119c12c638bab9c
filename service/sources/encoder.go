package sources

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/sourcerow"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// encoder validates the records of one stream or table and turns them into batches.
type encoder struct {
	w       *writer
	stream  *streamv1.Stream
	columns record.Schema
	table   bool
	compact bool // the stream requires keys

	decoder  *rowDecoder // of a table's key columns
	decoded  keyWriter   // for the decoder's row
	stored   keyWriter   // for rows with all columns
	envelope *formats.Envelope
	extract  func(value []byte) (key []byte, ok bool) // finds the key of a stream's record, or of an invalid or incomplete row
	batches  *batches

	state   targetState
	dirty   bool     // state has changed since the last commit
	failed  bool     // the table is inactive or has failed
	sent    *keyJoin // the keys that were written since the snapshot began; nil unless state.Sweep
	recent  recentRows
	rows    uint64 // since the last commit
	refused uint64 // likewise
}

func newEncoder(w *writer, def *internalv1.StreamDef) (e *encoder, err error) {
	s := def.Stream
	e = &encoder{
		w: w, stream: s, columns: catalogcache.SchemaOf(s.Columns), table: len(s.PrimaryKey) > 0, compact: compacted(def), envelope: formats.NewEnvelope(s),
		batches: newBatches(s, w.runner.Applied.Snapshot().PartitionsOf(s)), state: w.store.targets[s.Id],
	}
	e.stored.columns = e.columns.Positions(s.PrimaryKey)
	for i := range s.PrimaryKey {
		e.decoded.columns = append(e.decoded.columns, i)
	}
	if e.decoder, err = newRowDecoder(s, s.PrimaryKey); err == nil {
		e.extract, err = formats.NewKeyExtractor(s)
	}
	return e, err
}

// begin prepares for the next units. unchanged says that some of their records refer to stored values. layout is that of their binary rows, or nil.
func (e *encoder) begin(now time.Time, unchanged bool, layout *sourcerow.Layout) {
	e.decoder.setTime(now)
	e.batches.layout = layout
	e.recent = recentRows{}
	if unchanged {
		e.recent.written = map[string][]byte{}
	}
}

func (e *encoder) committed() {
	e.dirty, e.rows, e.refused = false, 0, 0
	e.recent.forget()
}

func (e *encoder) setProgress(t tableProgress) {
	e.failed = t.halted
	if t.state != string(e.state.State) {
		e.state.State, e.dirty = []byte(t.state), true
	}
	if t.stopped != e.state.Stopped {
		e.state.Stopped, e.state.StoppedAt, e.dirty = t.stopped, time.Now(), true
	}
}

// keyIn returns the key in a record's value, or nil. It is valid until the next call.
func (e *encoder) keyIn(value []byte) []byte {
	if value, err := e.envelope.Open(value); err == nil && value != nil {
		if key, ok := e.extract(value); ok {
			return append([]byte{}, key...)
		}
	}
	return nil
}

func (e *encoder) add(ctx context.Context, r *entry, ahead lookahead) error {
	if e.table {
		return e.addRow(ctx, r, ahead)
	}
	if r.kind == entryRejected {
		return e.reject(r, r.reason)
	}
	if r.key == nil {
		r.key = e.keyIn(r.value)
	}
	if r.key == nil && e.compact {
		return e.reject(r, "the record has no key, but the stream is compacted by key")
	}
	// An invalid record is stored as it is, with its key and headers, because Kafka consumers of the stream may understand it.
	if err := e.decoder.decode(r.key, r.value, r.millis); err != nil {
		e.countDead(nil, err.Error())
	}
	return e.append(r.key, r)
}

func (e *encoder) addRow(ctx context.Context, r *entry, ahead lookahead) error {
	var invalid error
	switch {
	case r.kind == entryRejected:
		invalid = errors.New(r.reason)
	case len(r.unchanged) > 0:
		var err error
		if invalid, err = e.fill(ctx, r, ahead); err != nil {
			return err
		}
	}
	// The old key is gone upstream even if the new row is invalid.
	if r.oldKey != nil {
		if err := e.put(&entry{key: r.oldKey, millis: r.millis}); err != nil {
			return err
		}
	}
	if invalid != nil {
		return e.reject(r, invalid.Error())
	}
	return e.put(r)
}

// put writes a row, or deletes it if the record has no value.
func (e *encoder) put(r *entry) error {
	// A binary row becomes JSON if it may be a dead letter, or if fill may need its values.
	if r.jsonBytes == 0 || e.recent.written != nil || !e.decoder.accepts(e.batches.layout, r.value) {
		if err := r.restoreJSON(e.batches.layout); err != nil {
			return err
		}
		if err := e.decoder.decode(r.key, r.value, r.millis); err != nil {
			return e.reject(r, err.Error())
		}
	}
	// The decoded key is canonical, so all versions of a row reach the same partition.
	key := e.decoded.of(e.decoder.row, 0)
	e.dirty = e.state.Dead.repair(key) || e.dirty
	e.recent.note(key, r.value)
	if e.sent != nil {
		if err := e.sent.add(sideUpstream, key, 0); err != nil {
			return err
		}
	}
	return e.append(key, r)
}

func (e *encoder) append(key []byte, r *entry) error {
	out := recordbatch.Record{Timestamp: r.millis, Key: key, Value: r.value}
	for _, h := range r.headers {
		out.Headers.Add(h.Name, h.Value)
	}
	size, err := e.batches.add(&out, r.jsonBytes)
	e.w.size += int64(size)
	e.rows++
	return err
}

// reject stores a record as a dead letter.
func (e *encoder) reject(r *entry, reason string) error {
	var row []byte
	if e.table {
		if row = e.keyIn(r.value); row == nil && e.decoder.decode(r.key, nil, r.millis) == nil {
			row = e.decoded.of(e.decoder.row, 0)
		}
	}
	reason = e.countDead(row, reason)
	dead := entry{millis: r.millis, value: r.value, headers: []connect.Header{{Name: formats.RejectedHeader, Value: []byte(reason)}}}
	switch {
	case len(r.value) > e.w.runner.MaxRecord-2*rejectedBytes:
		dead.value = r.value[:rejectedBytes]
	case r.value == nil:
		dead.value = append([]byte{}, r.key[:min(len(r.key), rejectedBytes)]...)
	}
	key := r.key
	if e.table || e.compact {
		key = []byte{} // with its own key, the dead letter would replace the valid record in a compacted log
	} else if len(key) > rejectedBytes {
		key = nil
	}
	return e.append(key, &dead)
}

// countDead counts a dead letter and returns its reason without secrets.
func (e *encoder) countDead(key []byte, reason string) string {
	reason = shorten(connect.Scrub(reason, e.w.secrets()), rejectedBytes)
	if e.refused++; !e.table && time.Since(e.state.Dead.At) > deadLetterProblem {
		e.state.Dead = deadRows{}
	}
	e.state.Dead.add(key, reason)
	e.dirty = true
	if n := e.state.Dead.count(); n&(n-1) == 0 && e.refused == 1 { // there may be very many
		e.w.log.Warn("a source stored a record as a dead letter", "stream", e.stream.Name, "error", reason, "count", n)
	}
	return reason
}
