package main

import (
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// verifier finds out which records the cluster won't decode, by decoding them as a node does. It works beside the sending, so that it hardly
// slows it.
type verifier struct {
	def  *streamv1.Stream
	dec  *formats.Decoder
	rows *record.Delta
	dead func(line int64, why error)

	now     *sentRecords
	added   time.Time // when the last record came
	batches chan *sentRecords
	free    chan *sentRecords // has room for all that exist
	done    chan struct{}
}

// sentRecords are records that wait to be decoded.
type sentRecords struct {
	batch formats.BatchBuilder
	lines []int64
}

const (
	verifyBytes = 64 << 10 // of a batch
	verifyAhead = 8        // batches
	// verifyPause is how long a record may come after the one before it and still wait for others.
	verifyPause = 10 * time.Millisecond
)

// newVerifier returns a verifier that tells dead, from a goroutine of its own, of each record that doesn't decode.
func newVerifier(def *streamv1.Stream, dead func(line int64, why error)) (*verifier, error) {
	dec, err := dataflow.NewDecoder(def, nil)
	if err != nil {
		return nil, err
	}
	v := &verifier{def: def, dec: dec, rows: record.NewDelta(nil, 0), dead: dead, now: &sentRecords{},
		batches: make(chan *sentRecords, verifyAhead), free: make(chan *sentRecords, verifyAhead+1), done: make(chan struct{})}
	for range verifyAhead {
		v.free <- &sentRecords{}
	}
	go v.run()
	return v, nil
}

// add takes in a record that was sent.
func (v *verifier) add(line int64, value []byte) {
	v.now.batch.Add(nil, false, value)
	v.now.lines = append(v.now.lines, line)
	slow := false
	if n := len(v.now.lines); n == 1 || n%64 == 0 {
		t := time.Now()
		slow, v.added = t.Sub(v.added) > verifyPause, t
	}
	if slow || v.now.batch.Bytes() >= verifyBytes {
		v.flush()
	}
}

func (v *verifier) flush() {
	v.batches <- v.now
	v.now = <-v.free
}

func (v *verifier) run() {
	defer close(v.done)
	for b := range v.batches {
		v.decode(b, v.dead)
		b.batch.Reset()
		b.lines = b.lines[:0]
		v.free <- b
	}
}

func (v *verifier) decode(b *sentRecords, dead func(line int64, why error)) {
	v.rows.Reset()
	now := time.Now().UnixMicro()
	meta := formats.Meta{Schema: v.def.Schema, TimeMicros: now, Tick: ids.Tick(now)} // a tick is about the time of arrival
	err := v.dec.Decode(b.batch.Payload(), meta, v.rows, func(at ids.Offset, _ []byte, _ bool, _ []byte, err error) { dead(b.lines[at], err) })
	if err != nil && !fault.HasReason(err, formats.ReasonNewSchema) { // only the cluster can fetch a schema that a record names
		for _, line := range b.lines {
			dead(line, err)
		}
	}
}

// check returns why a record won't decode, before it is sent; nil: it will. It is instead of add.
func (v *verifier) check(value []byte) (why error) {
	v.now.batch.Reset()
	v.now.lines = append(v.now.lines[:0], 0)
	v.now.batch.Add(nil, false, value)
	v.decode(v.now, func(_ int64, err error) { why = err })
	v.now.batch.Reset()
	v.now.lines = v.now.lines[:0]
	return why
}

// close waits until all that was added is decoded. It may be called twice.
func (v *verifier) close() {
	select {
	case <-v.done:
		return
	default:
	}
	v.batches <- v.now
	close(v.batches)
	<-v.done
}
