package sources

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/changelog"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// changelogSplit is the only split of a changelog.
const changelogSplit = "changes"

// The states of a changelog at its position.
const (
	tickComplete = "complete" // it has all changes up to the tick
	tickPartial  = "partial"  // it has only some changes of the tick, which was too large for one commit
	changesLost  = "lost"     // the changes after the tick are no longer retained
)

// changelogPosition is committed with the records of a changelog.
type changelogPosition struct {
	tick  ids.Tick // 0 before the initial snapshot
	rows  uint64   // the last row ID
	state string
}

const changelogFormat = "tick %d row %d %s"

func (p changelogPosition) String() string {
	return fmt.Sprintf(changelogFormat, p.tick, p.rows, p.state)
}

func changelogPositionOf(splits connect.Positions) (p changelogPosition, err error) {
	if text := splits[changelogSplit]; text != "" {
		if _, err := fmt.Sscanf(text, changelogFormat, &p.tick, &p.rows, &p.state); err != nil {
			return p, fault.Wrap(fault.Corrupted, err, "invalid position %q of a changelog", text)
		}
	}
	return p, nil
}

// ChangelogTicks returns the tick up to which each changelog has been written, by the ID of its stream.
func (r *Runner) ChangelogTicks(ctx context.Context, c *catalogcache.Snapshot) (map[uint64]ids.Tick, error) {
	ticks := map[uint64]ids.Tick{}
	for _, def := range c.State.Streams {
		if def.ChangelogOf == 0 {
			continue
		}
		tick, err := r.ChangelogTick(ctx, def)
		if err != nil {
			return nil, err
		}
		ticks[def.Stream.Id] = tick
	}
	return ticks, nil
}

// ChangelogTick returns the tick up to which one changelog has been written.
func (r *Runner) ChangelogTick(ctx context.Context, def *internalv1.StreamDef) (ids.Tick, error) {
	at, err := r.loadCheckpoint(ctx, KeyOf(def))
	if err != nil {
		return 0, err
	}
	p, err := changelogPositionOf(at.splits)
	return p.tick, err
}

// changelogSource implements connect.Source over the changes of a materialized view or table.
type changelogSource struct {
	runner    *Runner
	stream    ids.StreamID
	committed ids.Tick // the stream has all records of earlier tasks at this tick
}

func (changelogSource) Describe(context.Context) (*connect.Description, error) {
	return &connect.Description{Splits: 1}, nil
}

func (changelogSource) Confirm(context.Context, connect.Positions) error { return nil }

func (changelogSource) Close() error { return nil }

// Read sends the relation's rows as of the changelog's creation, and then its changes.
func (s changelogSource) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	at, err := changelogPositionOf(from)
	if err != nil {
		return err
	}
	c := s.runner.Applied.Snapshot()
	def := c.Streams[s.stream]
	view := c.Objects[ids.StreamID(def.GetChangelogOf())]
	if view == nil {
		return fault.New(fault.Unavailable, "the changelog has been dropped")
	}
	first, err := s.runner.Applied.SwapTick(ctx, view.ID)
	if err != nil {
		return err
	}
	first = max(first, s.runner.Applied.CreatedTick(view))
	w := newChangelogWriter(ctx, s, def, view, at, to)
	if at.tick == 0 {
		// The snapshot is that of the changelog's creation, or a newer one if that tick is no longer retained.
		first = max(first, ids.Tick(def.CreatedTick))
		if err = s.runner.Follower.Follow(ctx, view, 0, first, first, w); changelog.ChangesAreGone(err) && w.at == at {
			err = s.runner.Follower.Follow(ctx, view, 0, 0, first, w)
		}
		return w.restartIfLost(err)
	}
	end := changelog.Position{Tick: at.tick, Complete: at.state == tickComplete}
	if !end.Complete && at.state != tickPartial {
		end.Tick = 0
	}
	return changelog.Resume(ctx, &streamLog{w: w, view: view, stream: def.Stream.Name, first: first}, end)
}

// restartIfLost records a gap if err means that the subscription cannot continue. The task then restarts, because the repair must see everything
// that was sent.
func (w *changelogWriter) restartIfLost(err error) error {
	if !changelog.ChangesAreGone(err) || w.at.tick == 0 {
		return err
	}
	w.reached(w.at.tick, changesLost)
	return connect.ErrRestart
}
