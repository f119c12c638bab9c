package journal

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/formats"
)

// snapshotPart is how many bytes of a snapshot a batch takes along: so little that requests hardly wait for it.
const snapshotPart = 256 << 10

// snapshot shortens the log: all that is alive is appended again, a part with each batch, and then what was before it goes. Keys that change
// meanwhile are in the log behind its beginning anyway.
type snapshot struct {
	begun bool
	rest  []string   // keys still to be appended
	from  ids.Offset // where the log went on as it began
	above int64      // bytes of the log beyond which the next one begins; 0: Config.SnapshotBytes
}

// addSnapshot adds the next part of a snapshot to a batch, and returns how many keys are done with it.
func (g *log) addSnapshot(b *formats.BatchBuilder) (keys int) {
	s := &g.snapshot
	if !s.begun {
		return 0
	}
	for ; keys < len(s.rest) && b.Bytes() < snapshotPart; keys++ {
		if value, there := g.alive[s.rest[keys]]; there {
			b.Add([]byte(s.rest[keys]), true, value)
		}
	}
	return keys
}

// snapshotted notes that a batch was written with a part of the snapshot, removes the front of the log when that was the last part, and
// begins a snapshot when it is time.
func (g *log) snapshotted(keys int) {
	s := &g.snapshot
	if !s.begun {
		if g.bytes > max(s.above, g.lead.j.cfg.SnapshotBytes, 2*g.lead.alive.Load()) {
			*s = snapshot{begun: true, from: g.next, rest: slices.Collect(maps.Keys(g.alive))}
		}
		return
	}
	if s.rest = s.rest[keys:]; len(s.rest) > 0 {
		return
	}
	l, from := g.lead, s.from
	*s = snapshot{}
	if _, err := l.j.cfg.Logs.TrimTo(l.ctx, l.id, l.stream, from); err != nil {
		s.above = 2 * g.bytes // not with every batch
		l.j.cfg.Log.Warn("could not truncate a journal; it continues to grow", "stream", l.j.cfg.Stream, "partition", l.id, "bytes", g.bytes, "error", err)
		return
	}
	if end, err := l.j.cfg.Logs.End(l.id, l.stream); err == nil {
		g.bytes = end.Bytes
	}
}
