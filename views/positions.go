package views

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
)

// Every target has a position for every source, so a stage's positions grow with the square of its width. A target with many sources
// therefore leaves them out of most flushes. That is exact, because the stored positions may belong to an earlier tick than the
// state: input that arrives again is dropped.
//
// A flush with positions writes the shard's progress record. A flush without them writes a second, interim record, which supersedes
// the other fields of the first. Any replica with a state thus has positions for it, whichever batches it has skipped.
const (
	// fewSources is the most sources for which every flush has the positions.
	fewSources = 16
	// sourcesPerFlush is how many positions a target writes for each FlushInterval, on average.
	sourcesPerFlush = 8
	// replayRecords is how many records of each source a recovery reads again, on average, at most.
	replayRecords = 1024
)

// positionTracker owns one target's positions, and decides which flushes store them. target.mu guards it.
type positionTracker struct {
	// immutable once the target is loaded
	*published
	view     *view
	plan     *graph.Target
	p        ids.PartitionID
	writer   *shipping.Writer
	interval time.Duration  // Config.FlushInterval
	releases *atomic.Uint64 // Durability.requests

	cut      progress.Cut // to be stored; not after target.applied
	arrivals uint64       // of the group, when cut last caught up with it
	last     storedCut
	saved    atomic.Pointer[shipping.Positions] // as stored last; may be read without the lock
}

// storedCut is what a target remembers of the flush that last stored its positions.
type storedCut struct {
	at       time.Time // zero: there was none since the target was loaded
	rowsIn   int64
	releases uint64 // Durability.requests
	outdated bool   // a later flush has left the positions out
	repeated bool   // an earlier flush at the same tick had other positions, so these count only once they are stored at a later tick
}

// progressKeys returns the keys of a shard's two progress records.
func progressKeys(k shipping.Key) (full, interim []byte) {
	full = storage.StateKey(k.View, k.Partition, storage.SpaceProgress, nil)
	if k.Stage > 0 {
		full = storage.StagePrefix(k.View, k.Partition, k.Stage-1, storage.SpaceProgress)
	}
	return full, append(slices.Clip(full), 'i')
}

// packs reports whether the target has many sources, and therefore leaves their positions out of most flushes.
func (pt *positionTracker) packs() bool { return len(pt.cut.Positions) > fewSources }

// due reports whether a flush at the tick applied must include the positions. rowsIn is the target's total input, and g is its group.
func (pt *positionTracker) due(now time.Time, applied ids.Tick, rowsIn int64, g *group) bool {
	saved := pt.saved.Load().Cut
	switch {
	case !pt.packs(), pt.last.at.IsZero(), len(saved.Positions) != len(pt.cut.Positions):
		return true
	case saved.Tick < pt.view.Created: // in a backfill the positions identify the state
		return true
	case pt.view.switching.Load(): // the swap of its input waits for recent positions
		return true
	case pt.plan.ReadsViews(): // a view discards old output even if a reader's stored position needs it
		return true
	case pt.last.outdated && applied == pt.writer.Tick():
		// Replicas confirm ticks, and could not say which of two flushes at this tick they have.
		return false
	}
	records := ids.Offset(0)
	for i, p := range pt.cut.Positions {
		if !g.derived(i) {
			records += p.Offset - min(p.Offset, saved.Positions[i].Offset)
		}
	}
	return pt.expired(now) || records >= ids.Offset(replayRecords*len(saved.Positions)) || rowsIn-pt.last.rowsIn >= replayRecords
}

// repeatsTick reports whether a flush would store other positions at the tick of the previous one. A replica that confirms this tick may have only
// the earlier positions, so the logs must still be retained for those.
func (pt *positionTracker) repeatsTick(applied ids.Tick) bool {
	return applied >= pt.view.Created && applied == pt.writer.Tick() && !slices.Equal(pt.cut.Positions, pt.saved.Load().Cut.Positions) && pt.writer.Followed()
}

// expired reports whether newer positions must be stored, however little input there was.
func (pt *positionTracker) expired(now time.Time) bool {
	age := pt.interval * time.Duration(len(pt.cut.Positions)) / sourcesPerFlush
	return now.Sub(pt.last.at) >= age || pt.last.releases != pt.releases.Load()
}

// stored records a flush that has included the positions.
func (pt *positionTracker) stored(flush storedCut) {
	if pt.last = flush; !flush.repeated {
		pt.noteSaved()
	}
}

// noteSaved publishes the positions that are now stored.
func (pt *positionTracker) noteSaved() {
	pt.saved.Store(&shipping.Positions{Tick: pt.writer.Tick(), Cut: pt.cut})
}

// writeProgress adds a progress record to a batch. m is the record without the positions.
func (pt *positionTracker) writeProgress(b *storage.Batch, m *internalv1.TargetProgress, withPositions bool) error {
	full, key := progressKeys(shipping.KeyOf(pt.plan, pt.p))
	if withPositions {
		if len(pt.cut.Positions) > fewSources {
			b.Delete(key)
		}
		pt.describeCut(m)
		key = full
	}
	raw, err := proto.Marshal(m)
	if err != nil {
		return fault.Wrap(fault.Internal, err, "encode the progress of view %q", pt.view.Name)
	}
	b.Set(key, raw)
	return nil
}

// describeCut sets the fields of m that belong to the positions. takeCut lists them too.
func (pt *positionTracker) describeCut(m *internalv1.TargetProgress) {
	m.CutTick, m.Inputs = uint64(pt.cut.Tick), pt.plan.Extents(pt.p)
	if pt.packs() {
		m.PackedPositions = progress.PackPositions(pt.cut.Positions)
	} else {
		m.Positions = positionMessages(pt.cut.Positions)
	}
	if marks := pt.cut.Watermarks; len(marks) == 1 {
		m.HasWatermark, m.Watermark = marks[0].Set, marks[0].Value
		return
	}
	for _, w := range pt.cut.Watermarks {
		m.Watermarks = append(m.Watermarks, &internalv1.StreamWatermark{Has: w.Set, Value: w.Value, Resumed: uint64(w.Resumed)})
	}
}

// takeCut copies the fields that describeCut sets.
func takeCut(to, from *internalv1.TargetProgress) {
	to.CutTick, to.Positions, to.PackedPositions = from.CutTick, from.Positions, from.PackedPositions
	to.Inputs = from.Inputs
	to.HasWatermark, to.Watermark, to.Watermarks = from.HasWatermark, from.Watermark, from.Watermarks
}

func positionMessages(positions []progress.Position) []*internalv1.SourcePosition {
	out := make([]*internalv1.SourcePosition, len(positions))
	for i, p := range positions {
		out[i] = p.Proto()
	}
	return out
}

// storedProgress returns a shard's progress as one record with unpacked positions, or nil if it has none.
func storedProgress(r storage.Reader, k shipping.Key) (*internalv1.TargetProgress, error) {
	fullKey, interimKey := progressKeys(k)
	m, err := readProgress(r, fullKey)
	if m == nil || m.Version > newestVersion {
		return m, err
	}
	interim, err := readProgress(r, interimKey)
	if err != nil {
		return nil, err
	}
	if interim != nil {
		takeCut(interim, m)
		m = interim
	}
	if m.PackedPositions != nil {
		positions, err := progress.UnpackPositions(m.PackedPositions)
		if err != nil {
			return nil, err
		}
		m.Positions, m.PackedPositions = positionMessages(positions), nil
	}
	return m, nil
}

func readProgress(r storage.Reader, key []byte) (*internalv1.TargetProgress, error) {
	raw, closer, err := r.Get(key)
	if errors.Is(err, fault.Of(fault.NotFound)) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	m := &internalv1.TargetProgress{}
	if err := errors.Join(proto.Unmarshal(raw, m), closer.Close()); err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "invalid progress record")
	}
	return m, nil
}

// shareCuts lets targets that were loaded with equal positions use one copy of them. The targets have no group yet.
func shareCuts(targets []*target) {
	for i := 1; i < len(targets); i++ {
		if t, other := targets[i], targets[i-1].loaded.Positions; slices.Equal(t.loaded.Positions, other) {
			t.loaded.Positions, t.positions.cut.Positions = other, other
			t.positions.noteSaved()
		}
	}
}
