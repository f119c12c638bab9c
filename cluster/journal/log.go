package journal

import (
	"bytes"
	"cmp"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/record/formats"
)

// log is the journal's log in one partition as its lead writes it, and what is alive of it.
type log struct {
	lead  *Lead
	mu    sync.Mutex // held to change alive and last, and by other goroutines to read them
	alive map[string][]byte
	last  ids.Tick   // of the last batch
	next  ids.Offset // where the log goes on; nobody else appends
	bytes int64      // of the log
	first ids.Tick   // of the first batch that load has read

	snapshot snapshot
}

// load reads the log into the states. It reports whether it could before the lead ended.
func (g *log) load() bool {
	l := g.lead
	for warned := false; ; {
		end, err := l.j.cfg.Logs.End(l.id, l.stream)
		// Before the primary has heard the in-sync replicas it may take the log for shorter than what was acknowledged.
		current := end.Established && uint64(end.Epoch) >= l.followed.Load()
		if err == nil && current {
			g.next = max(g.next, end.Start) // a snapshot without entries leaves no batch to learn the offset from
			if g.next == end.End {
				g.bytes, l.epoch = end.Bytes, end.Epoch
				if end.Start > 0 {
					l.truncated = cmp.Or(g.first, logformat.NoTickBound)
				}
				return true
			}
			err = l.j.cfg.Logs.Read(logformat.NewCursor(l.id, l.stream, g.next), g.read)
		}
		if err != nil && !fault.Retryable(err) && !warned {
			warned = true
			l.j.cfg.Log.Error("could not read a journal; the commits, Kafka groups or transactions that it coordinates are unavailable", "partition", l.id, "error", err)
		}
		if (err != nil || !current) && !l.pause(5*time.Millisecond) {
			return false
		}
	}
}

// read takes one batch of the log in.
func (g *log) read(b *logformat.Batch) (more bool, err error) {
	raw, err := b.Raw(nil)
	if err != nil {
		return false, err
	}
	raw = bytes.Clone(raw) // the entries alias it
	for it := formats.NewIter(raw); it.Next(); {
		key, _ := it.Key()
		e := Entry{key, it.Value()}
		if s := g.lead.sections[firstByte(key)]; s != nil {
			s.apply(e)
		}
		g.keep(e) // also what this version doesn't know: a later one may
	}
	g.next, g.first = b.BaseOffset+ids.Offset(b.Count), cmp.Or(g.first, b.Tick)
	g.noteTick(b.Tick)
	return g.lead.ctx.Err() == nil, nil
}

func firstByte(key []byte) byte {
	if len(key) == 0 {
		return 0
	}
	return key[0]
}

// keep notes what an entry makes of its key.
func (g *log) keep(e Entry) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.set(e)
	if s := g.lead.sectionOfScope(e.Key); s != nil {
		s.dropHandedOver(g)
	}
}

func (g *log) noteTick(tick ids.Tick) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last = max(g.last, tick)
}

func (g *log) lastTick() ids.Tick {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.last
}

// set changes the value of a key. Called with mu held.
func (g *log) set(e Entry) {
	old, there := g.alive[string(e.Key)]
	size := int64(0)
	if there {
		size -= int64(len(e.Key) + len(old))
	}
	if len(e.Value) == 0 {
		delete(g.alive, string(e.Key))
	} else {
		size += int64(len(e.Key) + len(e.Value))
		g.alive[string(e.Key)] = e.Value
	}
	g.lead.alive.Add(size)
}

// append writes requests as one batch, with a part of the snapshot if one is under way, and answers them. False: the lead is over, and they
// aren't answered.
func (g *log) append(requests []*request) bool {
	var b formats.BatchBuilder
	part := g.addSnapshot(&b) // first: what a request changes must come behind what was
	for _, r := range requests {
		for _, e := range r.entries {
			b.Add(e.Key, true, e.Value)
		}
	}
	if b.Count() > 0 {
		base, err := g.write(&b)
		switch {
		case err != nil && fault.KindOf(err) == fault.NotPrimary:
			return false
		case err != nil:
			answer(requests, err)
			return true
		}
		g.next, g.bytes = base+ids.Offset(b.Count()), g.bytes+int64(b.Bytes())
	}
	for _, r := range requests {
		for _, e := range r.entries {
			g.keep(e)
		}
	}
	answer(requests, nil)
	g.snapshotted(part)
	return true
}

// write appends a batch until it is committed, or is refused for what it is. NotPrimary: the lead is over.
func (g *log) write(b *formats.BatchBuilder) (ids.Offset, error) {
	l, batch := g.lead, b.Batch(0)
	type outcome struct {
		at   ids.Offset
		tick ids.Tick
		err  error
	}
	for began, warned, tries := time.Now(), false, 1; ; tries++ {
		ch := make(chan outcome, 1)
		l.j.cfg.Logs.Append(partition.AppendRequest{Partition: l.id, Stream: l.stream, Batch: batch, Urgent: l.j.cfg.Urgent}, func(r replica.AppendResult, err error) {
			ch <- outcome{r.BaseOffset, r.Tick, err}
		})
		var o outcome
		select {
		case o = <-ch:
		case <-l.ctx.Done():
			return 0, moved()
		}
		switch fault.KindOf(o.err) {
		case fault.Invalid, fault.TooLarge, fault.Unsupported:
			return 0, o.err
		}
		if o.err == nil {
			// An earlier try may be there too, which changes nothing: the same entries twice in a row. Anything else that came in between was
			// written by another coordinator, and this one's states lack it.
			if between := o.at - g.next; between%ids.Offset(batch.Count) != 0 || between/ids.Offset(batch.Count) >= ids.Offset(tries) {
				l.j.cfg.Log.Info("reloading a partition's state because another coordinator has changed it", "partition", l.id)
				return 0, moved()
			}
			// One that wrote nothing may have sent markers all the same, behind which partitions take none of this lead's epoch.
			if end, err := l.j.cfg.Logs.End(l.id, l.stream); err == nil && end.LeaderSince > l.epoch {
				return 0, moved()
			}
			g.noteTick(o.tick)
			return o.at, nil
		}
		if !warned && time.Since(began) > 5*time.Second {
			warned = true
			l.j.cfg.Log.Warn("could not write a journal; the commits, Kafka groups or transactions that it coordinates are unavailable", "partition", l.id, "error", o.err)
		}
		if !l.pause(min(time.Duration(tries)*5*time.Millisecond, 200*time.Millisecond)) {
			return 0, moved()
		}
	}
}

// pause waits; false: the lead ended.
func (l *Lead) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-l.ctx.Done():
		return false
	}
}
