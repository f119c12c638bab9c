package compaction

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Topics with cleanup.policy=compact keep the last record of each key. Other than those of tables their logs are compacted in place: offsets
// and order stay, as Kafka's clients expect. The primary says how far; each replica then takes the same records out of its own copy.

// cleaned is how far a replica's copy is compacted. Only the compaction loop uses it; a restart begins anew, and finds little to do.
type cleaned struct {
	replica.Cleaning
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

// cleanSettingsOf reads them; Kafka's defaults, but for the active end: what fills Config.MinBytes needn't wait for a segment of Kafka's size.
func (c *Compactor) cleanSettingsOf(def *internalv1.StreamDef) cleanSettings {
	number := func(name string, otherwise int64) int64 {
		if n, err := strconv.ParseInt(def.Configs[name], 10, 64); err == nil && n >= 0 {
			return n
		}
		return otherwise
	}
	const week, day = 7 * 24 * 3600_000, 24 * 3600_000
	micros := func(millis int64) int64 { return min(millis, 1<<50) * 1000 }
	s := cleanSettings{
		active: min(number("segment.bytes", 1<<30), c.cfg.MinBytes), activeAge: micros(number("segment.ms", week)),
		lag: micros(number("min.compaction.lag.ms", 0)), maxLag: micros(number("max.compaction.lag.ms", math.MaxInt64)), ratio: 0.5,
		tombstones: time.Duration(min(number("delete.retention.ms", day), 1<<40)) * time.Millisecond,
	}
	if r, err := strconv.ParseFloat(def.Configs["min.cleanable.dirty.ratio"], 64); err == nil && r >= 0 && r <= 1 {
		s.ratio = r
	}
	return s
}

// cleanTopics compacts the topics' logs of one replica, each as far as is due.
func (c *Compactor) cleanTopics(ctx context.Context, hd replica.Handle, known map[ids.StreamID]*cleaned) error {
	type topic struct {
		st       replica.LogState
		def      *internalv1.StreamDef
		archived bool // the topic was uploaded before it became compacted
	}
	var topics []topic
	hd.View(func(r *replica.Replica) {
		replica.ForgetDropped(known, r.Catalog())
		if r.Readable() != nil {
			return
		}
		for s := range r.Streams() {
			if def := r.Catalog().Streams[s]; catalog.IsCompactedTopic(def) {
				t := topic{st: r.Log(s), def: def}
				// Segments never change, and they may hold the records that a tombstone deletes.
				if _, to, ok := r.ArchivedRange(s); ok {
					t.st.Local, t.archived = min(max(t.st.Local, to), t.st.Committed), true
				}
				topics = append(topics, t)
			}
		}
	})
	if len(topics) == 0 {
		clear(known)
	}
	for _, t := range topics {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		state := known[t.st.Stream]
		if state == nil {
			state = &cleaned{}
			known[t.st.Stream] = state
		}
		if t.st.Primary {
			due, err := c.cleanable(hd, t.st.Stream, &t.st, state, c.cleanSettingsOf(t.def))
			if err != nil || !due {
				if err != nil {
					return err
				}
				continue
			}
		}
		want := t.st.Cleaning
		want.To = min(want.To, t.st.Committed)
		if t.archived {
			want.Tombstones = 0
		}
		if want.To <= state.To && (want.Tombstones <= state.Tombstones || state.deletions == 0) {
			continue
		}
		if found, err := c.writer.Unseal(ctx, hd, t.st.Stream); found || err != nil {
			return err // t.st is out of date
		}
		p := &cleaner{compactor: c, hd: hd, s: t.st.Stream, start: t.st.Local, version: t.st.Version, from: max(state.unique, t.st.Local), committed: t.st.Committed, Cleaning: want}
		if err := p.run(ctx); err != nil {
			return err
		}
		state.Cleaning, state.deletions, state.unique = p.Cleaning, p.deletions, p.unique
		if t.st.Primary {
			state.passes = append(state.passes, cleanPass{p.To, c.driver.Now()})
		}
	}
	return nil
}

// cleanable decides for the primary how far a log is to be compacted now, and has the others told. Nothing is taken out while a view reads the log: one that
// is computed anew has to find what it counted before.
func (c *Compactor) cleanable(hd replica.Handle, s ids.StreamID, st *replica.LogState, state *cleaned, set cleanSettings) (due bool, err error) {
	if low := c.writer.LowWater(hd.ID(), s); low != ^ids.Offset(0) || st.Local == st.Committed {
		return false, nil
	}
	now := c.driver.PassedMicros()
	at, err := logformat.Search(c.store, hd.ID(), s, st.Local, st.Committed, func(b *logformat.Header) bool {
		behind := int64(st.CommittedBytes - b.StreamBytes - uint64(b.PayloadLen))
		active := b.TimeMicros > now-set.activeAge && behind < set.active || b.End() >= st.Committed
		return active && b.TimeMicros > now-set.maxLag || b.TimeMicros > now-set.lag || b.End() > st.Stable
	})
	if err != nil {
		return false, hd.ReportDamage(err)
	}
	want := replica.Cleaning{To: max(state.To, at.Base), Tombstones: state.Tombstones}
	n := 0
	for n < len(state.passes) && state.passes[n].at <= c.driver.Now()-set.tombstones {
		want.Tombstones = max(want.Tombstones, state.passes[n].to)
		n++
	}
	state.passes = state.passes[n:]
	if len(state.passes) > maxCleanPasses { // deletions of the older ones stay a little longer
		state.passes = state.passes[1:]
	}
	if want.To > state.To {
		from, err := logformat.Search(c.store, hd.ID(), s, st.Local, st.Committed, func(b *logformat.Header) bool { return b.End() > state.To })
		if err != nil {
			return false, hd.ReportDamage(err)
		}
		recent, err := logformat.Search(c.store, hd.ID(), s, st.Local, st.Committed, func(b *logformat.Header) bool { return b.TimeMicros > now-set.maxLag })
		if err != nil {
			return false, hd.ReportDamage(err)
		}
		overdue := recent.Base > from.Base
		if dirty, all := at.Bytes-from.Bytes, at.Bytes-st.LocalBytes; !overdue && float64(dirty) < set.ratio*float64(all) {
			want.To = state.To
		}
	}
	if want.To <= state.To && (want.Tombstones <= state.Tombstones || state.deletions == 0) {
		return false, nil
	}
	hd.Update(func(r *replica.Replica) { due = r.Role() == replica.RolePrimary && r.Retention().SetCleaning(s, want) })
	st.Cleaning = want
	return due, nil
}

// maxCleanPasses bounds the passes that are remembered for their deletions' sake.
const maxCleanPasses = 1024
