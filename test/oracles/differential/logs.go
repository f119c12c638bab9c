package main

import (
	"sort"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record/formats"
)

// logs are the committed logs of all streams, in memory. They implement views.LogReader.
type logs struct {
	mu    sync.Mutex
	parts map[logKey]*log
}

type logKey struct {
	p      ids.PartitionID
	stream ids.StreamID
}

type log struct {
	batches []logBatch
	end     ids.Offset
}

type logBatch struct {
	base ids.Offset
	n    uint32
	tick ids.Tick
	raw  []byte
}

// append adds a batch of records.
func (l *logs) append(k logKey, tick ids.Tick, b *formats.BatchBuilder) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.parts[k]
	if g == nil {
		g = &log{}
		l.parts[k] = g
	}
	g.batches = append(g.batches, logBatch{base: g.end, n: uint32(b.Count()), tick: tick, raw: append([]byte(nil), b.Payload()...)})
	g.end += ids.Offset(b.Count())
}

// Read implements views.LogReader.
func (l *logs) Read(c *logformat.Cursor, fn func(*logformat.Batch) (bool, error)) error {
	l.mu.Lock()
	var batches []logBatch
	if g := l.parts[logKey{c.Partition, c.Stream}]; g != nil {
		batches = g.batches
	}
	l.mu.Unlock()
	i := sort.Search(len(batches), func(i int) bool { return batches[i].base+ids.Offset(batches[i].n) > c.Next })
	for _, b := range batches[i:] {
		if b.tick > c.MaxTick {
			return nil
		}
		more, err := fn(&logformat.Batch{BaseOffset: b.base, Count: b.n, Tick: b.tick, TimeMicros: int64(b.tick), Payload: b.raw})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// End implements views.LogReader.
func (l *logs) End(p ids.PartitionID, s ids.StreamID) (start, end ids.Offset, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if g := l.parts[logKey{p, s}]; g != nil {
		return 0, g.end, nil
	}
	return 0, 0, nil
}

// Stable implements views.LogReader: there are no transactions.
func (l *logs) Stable(p ids.PartitionID, s ids.StreamID) (ids.Offset, error) {
	_, end, err := l.End(p, s)
	return end, err
}

// Start implements views.LogReader: nothing is ever removed.
func (l *logs) Start(ids.PartitionID, ids.StreamID) (start ids.Offset, since ids.StreamID, err error) {
	return 0, 0, nil
}
