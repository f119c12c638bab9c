package partition

import (
	"context"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Topics with cleanup.policy=compact keep the last record of each key. Other than those of tables their logs are compacted in place: offsets
// and order stay, as Kafka's clients expect. The primary says how far; each replica then takes the same records out of its own copy.

// cleaning is how far a topic's log is to be compacted.
type cleaning struct {
	to         ids.Offset // below, only the last record of each key stays
	tombstones ids.Offset // below, no deletion stays
}

// cleaned is how far a replica's copy is compacted. Only the compaction loop uses it; a restart begins anew, and finds little to do.
type cleaned struct {
	cleaning
	unique    ids.Offset  // below, no key has two records; lower than to if the pass included the last batch
	deletions int         // left above tombstones
	passes    []cleanPass // the primary's, whose deletions are still kept
}

type cleanPass struct {
	to ids.Offset
	at time.Duration
}

// cleanSettings are a topic's configs as far as compaction goes by them.
type cleanSettings struct {
	active     int64         // bytes at the end of the log that are left alone, unless they are older than segment.ms
	activeAge  int64         // microseconds
	lag        int64         // microseconds: younger records are never taken out
	maxLag     int64         // microseconds: an older record is compacted whatever the other settings are
	ratio      float64       // of the log that must be new since the last pass
	tombstones time.Duration // how long deletions stay
}

// compacts tells whether a stream is a topic that keeps the last record of each key; tables do so in their own way.
func compacts(def *internalv1.StreamDef) bool {
	if def == nil || len(def.Stream.PrimaryKey) > 0 || def.Stream.Log != 0 {
		return false
	}
	return hasPolicy(def, "compact")
}

// CompactsOnly reports whether a topic's cleanup.policy has compact without delete. Such a topic keeps the last record of each key whatever its retention is.
func CompactsOnly(def *internalv1.StreamDef) bool {
	return hasPolicy(def, "compact") && !hasPolicy(def, "delete")
}

func hasPolicy(def *internalv1.StreamDef, want string) bool {
	for policy := range strings.SplitSeq(def.GetConfigs()["cleanup.policy"], ",") {
		if strings.TrimSpace(policy) == want {
			return true
		}
	}
	return false
}

// cleanSettingsOf reads them; Kafka's defaults, but for the active end: what fills CompactBytes needn't wait for a segment of Kafka's size.
func (h *Host) cleanSettingsOf(def *internalv1.StreamDef) cleanSettings {
	number := func(name string, otherwise int64) int64 {
		if n, err := strconv.ParseInt(def.Configs[name], 10, 64); err == nil && n >= 0 {
			return n
		}
		return otherwise
	}
	const week, day = 7 * 24 * 3600_000, 24 * 3600_000
	micros := func(millis int64) int64 { return min(millis, 1<<50) * 1000 }
	s := cleanSettings{
		active: min(number("segment.bytes", 1<<30), h.cfg.CompactBytes), activeAge: micros(number("segment.ms", week)),
		lag: micros(number("min.compaction.lag.ms", 0)), maxLag: micros(number("max.compaction.lag.ms", math.MaxInt64)), ratio: 0.5,
		tombstones: time.Duration(min(number("delete.retention.ms", day), 1<<40)) * time.Millisecond,
	}
	if r, err := strconv.ParseFloat(def.Configs["min.cleanable.dirty.ratio"], 64); err == nil && r >= 0 && r <= 1 {
		s.ratio = r
	}
	return s
}

// cleanTopics compacts the topics' logs of one replica, each as far as is due.
func (h *Host) cleanTopics(ctx context.Context, hd *hosted) error {
	type topic struct {
		s        ids.StreamID
		def      *internalv1.StreamDef
		st       streamLog
		stable   ids.Offset
		archived bool // the topic was uploaded before it became compacted
	}
	var topics []topic
	hd.mu.Lock()
	load := hd.r.loadOp
	primary := hd.r.role == RolePrimary
	if !hd.gone && (primary || hd.r.role == RoleFollower) {
		for s, st := range hd.r.streams {
			if def := hd.r.cat.streams[s]; compacts(def) {
				t := topic{s, def, *st, st.stable(), false}
				// Segments never change, and they may hold the records that a tombstone deletes.
				if _, to, ok := hd.r.archivedRange(s); ok {
					t.st.start, t.archived = min(max(st.start, to), st.committed), true
				}
				t.st.recent, t.st.open = nil, nil // they change without the lock
				topics = append(topics, t)
			}
		}
	}
	forgetDropped(hd.cleaned, hd.r)
	hd.mu.Unlock()
	if len(topics) == 0 {
		hd.cleaned = nil
		return nil
	}
	if hd.cleaned == nil {
		hd.cleaned = map[ids.StreamID]*cleaned{}
	}
	for _, t := range topics {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		c := hd.cleaned[t.s]
		if c == nil {
			c = &cleaned{}
			hd.cleaned[t.s] = c
		}
		if primary {
			due, err := h.cleanable(hd, t.s, &t.st, t.stable, c, h.cleanSettingsOf(t.def))
			if err != nil || !due {
				if err != nil {
					return err
				}
				continue
			}
		}
		want := t.st.clean
		want.to = min(want.to, t.st.committed)
		if t.archived {
			want.tombstones = 0
		}
		if want.to <= c.to && (want.tombstones <= c.tombstones || c.deletions == 0) {
			continue
		}
		p := &cleaner{h: h, hd: hd, s: t.s, start: t.st.start, load: load, from: max(c.unique, t.st.start), committed: t.st.committed, cleaning: want}
		if err := p.run(ctx); err != nil {
			return err
		}
		c.cleaning, c.deletions, c.unique = p.cleaning, p.deletions, p.unique
		if primary {
			c.passes = append(c.passes, cleanPass{p.to, h.now()})
		}
	}
	return nil
}

// cleanable decides for the primary how far a log is to be compacted now, and has the others told. Nothing is taken out while a view reads the log: one that
// is computed anew has to find what it counted before.
func (h *Host) cleanable(hd *hosted, s ids.StreamID, st *streamLog, stable ids.Offset, c *cleaned, set cleanSettings) (due bool, err error) {
	if low, _ := h.lowWater(hd.r, s); low != ^ids.Offset(0) || st.start == st.committed {
		return false, nil
	}
	now := h.clock.passed(h.cfg.Now().UnixMicro())
	at, err := h.searchLocal(hd.r.id, s, st.start, st.committed, func(b *header) bool {
		behind := int64(st.committedBytes - b.streamBytes - uint64(b.payloadLen))
		active := b.timeMicros > now-set.activeAge && behind < set.active || b.end() >= st.committed
		return active && b.timeMicros > now-set.maxLag || b.timeMicros > now-set.lag || b.end() > stable
	})
	if err != nil {
		return false, h.damaged(hd, err)
	}
	want := cleaning{to: max(c.to, at.base), tombstones: c.tombstones}
	n := 0
	for n < len(c.passes) && c.passes[n].at <= h.now()-set.tombstones {
		want.tombstones = max(want.tombstones, c.passes[n].to)
		n++
	}
	c.passes = c.passes[n:]
	if len(c.passes) > maxCleanPasses { // deletions of the older ones stay a little longer
		c.passes = c.passes[1:]
	}
	if want.to > c.to {
		from, err := h.searchLocal(hd.r.id, s, st.start, st.committed, func(b *header) bool { return b.end() > c.to })
		if err != nil {
			return false, h.damaged(hd, err)
		}
		recent, err := h.searchLocal(hd.r.id, s, st.start, st.committed, func(b *header) bool { return b.timeMicros > now-set.maxLag })
		if err != nil {
			return false, h.damaged(hd, err)
		}
		overdue := recent.base > from.base
		if dirty, all := at.bytes-from.bytes, at.bytes-st.startBytes; !overdue && float64(dirty) < set.ratio*float64(all) {
			want.to = c.to
		}
	}
	if want.to <= c.to && (want.tombstones <= c.tombstones || c.deletions == 0) {
		return false, nil
	}
	h.do(hd, func(r *replica) {
		if log := r.streams[s]; log != nil && r.role == RolePrimary {
			log.clean, due = want, true
			r.startsChanged()
		}
	})
	st.clean = want
	return due, nil
}

// maxCleanPasses bounds the passes that are remembered for their deletions' sake.
const maxCleanPasses = 1024

// errMoved breaks a pass off whose log isn't the one that it began with.
var errMoved = fault.New(fault.Unavailable, "the log has changed")
