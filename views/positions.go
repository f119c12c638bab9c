package views

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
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
	// fewSources is the most sources for which every flush has the positions, in the format of earlier releases.
	fewSources = 16
	// sourcesPerFlush is how many positions a target writes for each FlushInterval, on average.
	sourcesPerFlush = 8
	// replayRecords is how many records of each source a recovery reads again, on average, at most.
	replayRecords = 1024
)

// storedCut is what a target remembers of the flush that last stored its positions.
type storedCut struct {
	at       time.Time // zero: there was none since the target was loaded
	rowsIn   int64
	releases uint64 // durability.requests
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

// packsPositions reports whether the target has many sources, and the cluster has reached version 17, which added the format for that.
func (t *target) packsPositions() bool {
	return len(t.cut.Positions) > fewSources && t.rt.reachedVersion17.Load()
}

// positionsDue reports whether a flush must include the positions. Called with mu held.
func (t *target) positionsDue(now time.Time) bool {
	saved := t.saved.Load().Cut
	switch {
	case !t.packsPositions(), t.positions.at.IsZero(), len(saved.Positions) != len(t.cut.Positions):
		return true
	case saved.Tick < t.view.Created: // in a backfill the positions identify the state
		return true
	case t.view.switching.Load(): // the swap of its input waits for recent positions
		return true
	case t.plan.ReadsViews(): // a view discards old output even if a reader's stored position needs it
		return true
	case t.positions.outdated && t.applied == t.writer.Tick():
		// Replicas confirm ticks, and could not say which of two flushes at this tick they have.
		return false
	}
	records := ids.Offset(0)
	for i, p := range t.cut.Positions {
		if !t.group.derived(i) {
			records += p.Offset - min(p.Offset, saved.Positions[i].Offset)
		}
	}
	return t.positionsExpired(now) || records >= ids.Offset(replayRecords*len(saved.Positions)) || t.allRowsIn()-t.positions.rowsIn >= replayRecords
}

// repeatsTick reports whether a flush would store other positions at the tick of the previous one. A replica that confirms this tick may have only
// the earlier positions, so the logs must still be retained for those. Called with mu held.
func (t *target) repeatsTick() bool {
	return t.applied >= t.view.Created && t.applied == t.writer.Tick() && !slices.Equal(t.cut.Positions, t.saved.Load().Cut.Positions) && t.writer.Followed()
}

// positionsExpired reports whether newer positions must be stored, however little input there was. Called with mu held.
func (t *target) positionsExpired(now time.Time) bool {
	age := t.rt.cfg.FlushInterval * time.Duration(len(t.cut.Positions)) / sourcesPerFlush
	return now.Sub(t.positions.at) >= age || t.positions.releases != t.rt.durability.requests.Load()
}

func (t *target) allRowsIn() (n int64) {
	for _, rows := range t.rowsIn {
		n += rows
	}
	return n
}

// writeProgress adds the target's progress to a batch. Called with mu held.
func (t *target) writeProgress(b *storage.Batch, withPositions bool) error {
	full, key := progressKeys(shipping.KeyOf(t.plan, t.p))
	m := t.describe()
	if withPositions {
		if len(t.cut.Positions) > fewSources {
			b.Delete(key)
		}
		t.describeCut(m)
		key = full
	}
	raw, err := proto.Marshal(m)
	if err != nil {
		return fault.Wrap(fault.Internal, err, "encode the progress of view %q", t.view.Name)
	}
	b.Set(key, raw)
	return nil
}

// describeCut sets the fields of m that belong to the positions. takeCut lists them too.
func (t *target) describeCut(m *internalv1.TargetProgress) {
	m.CutTick, m.Inputs = uint64(t.cut.Tick), t.plan.Extents(t.p)
	if t.packsPositions() {
		m.PackedPositions = progress.PackPositions(t.cut.Positions)
	} else {
		m.Positions = positionMessages(t.cut.Positions)
	}
	if marks := t.cut.Watermarks; len(marks) == 1 {
		m.HasWatermark, m.Watermark = marks[0].Set, marks[0].Value
		return
	}
	for _, w := range t.cut.Watermarks {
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
			t.loaded.Positions, t.cut.Positions = other, other
			t.noteSaved()
		}
	}
}
