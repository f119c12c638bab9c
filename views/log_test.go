package views

import (
	"fmt"
	"sort"
	"strconv"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record/formats"
)

// memLogs is the committed logs of one stream in all partitions, shared by all nodes of a test.
type memLogs struct {
	mu    sync.Mutex
	parts [][]memBatch
	ends  []ids.Offset
	start []ids.Offset
	since []ids.StreamID          // see LogReader.Start
	next  ids.StreamID            // of the next object
	fail  map[ids.PartitionID]int // reads that are still to fail
	reads int
	open  map[ids.PartitionID]map[uint64]*transaction // by producer
	raws  map[[2]uint64]int                           // how often a batch was looked into, by partition and offset
}

type memBatch struct {
	base ids.Offset
	n    uint32
	tick ids.Tick
	raw  []byte
	as   logformat.Batch // what it is besides
}

func newMemLogs(partitions int) *memLogs {
	return &memLogs{
		parts: make([][]memBatch, partitions), ends: make([]ids.Offset, partitions), start: make([]ids.Offset, partitions), since: make([]ids.StreamID, partitions),
		fail: map[ids.PartitionID]int{}, raws: map[[2]uint64]int{}, open: map[ids.PartitionID]map[uint64]*transaction{},
	}
}

// event is one record of the test's stream: k text, n bigint, ts timestamptz.
type event struct {
	p    ids.PartitionID
	tick ids.Tick
	k    string // "": NULL
	n    int64
	ts   int64 // microseconds; noTime: NULL
	bad  bool  // doesn't decode
}

const noTime = -1

func (e event) json() []byte {
	if e.bad {
		return []byte(`{"k": "x", "n": tr`)
	}
	k, ts := "null", "null"
	if e.k != "" {
		k = strconv.Quote(e.k)
	}
	if e.ts != noTime {
		ts = strconv.FormatInt(e.ts, 10)
	}
	return fmt.Appendf(nil, `{"k":%s,"n":%d,"ts":%s}`, k, e.n, ts)
}

func (l *memLogs) append(p ids.PartitionID, tick ids.Tick, events []event) {
	var b formats.BatchBuilder
	for _, e := range events {
		b.Add(nil, false, e.json())
	}
	l.appendRaw(p, tick, uint32(len(events)), append([]byte(nil), b.Payload()...))
}

func (l *memLogs) appendRaw(p ids.PartitionID, tick ids.Tick, n uint32, raw []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.appendAs(p, memBatch{n: n, tick: tick, raw: raw})
}

// appendAs appends a batch at the end of a log. Called with mu held.
func (l *memLogs) appendAs(p ids.PartitionID, b memBatch) {
	b.base = l.ends[p]
	l.parts[p] = append(l.parts[p], b)
	l.ends[p] += ids.Offset(b.n)
}

// truncate drops the batches below offset.
func (l *memLogs) truncate(p ids.PartitionID, offset ids.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.parts[p]) > 0 && l.parts[p][0].base+ids.Offset(l.parts[p][0].n) <= offset {
		l.parts[p] = l.parts[p][1:]
	}
	l.since[p] = l.next
	l.start[p] = l.ends[p]
	if len(l.parts[p]) > 0 {
		l.start[p] = l.parts[p][0].base
	}
}

func (l *memLogs) Read(c *logformat.Cursor, fn func(*logformat.Batch) (bool, error)) error {
	l.mu.Lock()
	l.reads++
	if l.fail[c.Partition] > 0 {
		l.fail[c.Partition]--
		l.mu.Unlock()
		return fault.New(fault.Unavailable, "the log can't be read now")
	}
	batches := l.parts[c.Partition]
	l.mu.Unlock()
	i := sort.Search(len(batches), func(i int) bool { return batches[i].base+ids.Offset(batches[i].n) > c.Next })
	for _, b := range batches[i:] {
		if b.tick > c.MaxTick || b.base >= c.To {
			return nil
		}
		out := b.as
		out.BaseOffset, out.Count, out.Tick, out.TimeMicros = b.base, b.n, b.tick, int64(b.tick)
		out.Rebuild = func() ([]byte, error) {
			l.mu.Lock()
			l.raws[[2]uint64{uint64(c.Partition), uint64(b.base)}]++
			l.mu.Unlock()
			return b.raw, nil
		}
		more, err := fn(&out)
		if err != nil || !more {
			return err
		}
	}
	return nil
}

func (l *memLogs) Start(p ids.PartitionID, _ ids.StreamID) (start ids.Offset, since ids.StreamID, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.start[p], l.since[p], nil
}

func (l *memLogs) End(p ids.PartitionID, _ ids.StreamID) (start, end ids.Offset, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.start[p], l.ends[p], nil
}
