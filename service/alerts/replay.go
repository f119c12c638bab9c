package alerts

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/notify"
	"github.com/millrace/millrace/views"
)

const (
	// replayPrecision is how much of the oldest retained changes a replay may miss. A view retains at least a minute before an outage.
	replayPrecision = ids.Tick(5 * time.Second / time.Microsecond)
	// replayAttempts bounds the replays whose start the view deletes in the meantime.
	replayAttempts = 3
)

var errReplayed = fault.New(fault.Conflict, "the replay has reached the snapshot")

// replay collects the episodes that ended before a snapshot. The alert's previous node may not have stored them, and the snapshot lacks those of instances
// that have become pending again.
type replay struct {
	rows  *alertFollower // nil for a probe, which ends at its first tick
	until ids.Tick
	ended map[episodeID]episode // at most historyQueue
}

// endedBefore returns the episodes that the alert's retained changes end up to a tick.
func (r *alertRows) endedBefore(ctx context.Context, def alertDefinition, until ids.Tick) (map[episodeID]episode, error) {
	rows, err := newAlertFollower(r, def, nil, nil)
	created := r.svc.Applied.CreatedTick(def.object)
	if err != nil || until <= created {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, alertFresh)
	defer cancel()
	p := &replay{rows: rows, until: until, ended: map[episodeID]episode{}}
	follow := func(after ids.Tick, to *replay) error {
		if err := r.svc.Follower.Follow(ctx, def.object, after, 0, 0, to); !errors.Is(err, errReplayed) {
			return err
		}
		return nil
	}
	after := until - min(ids.Tick(historyKept.Microseconds()), until-created)
	for range replayAttempts {
		if after, err = oldestRetained(after, until, func(tick ids.Tick) error { return follow(tick, &replay{}) }); err == nil {
			err = follow(after, p)
		}
		if !fault.HasReason(err, views.ReasonTickNotRetained) {
			break
		}
	}
	return p.ended, err
}

// oldestRetained searches between two ticks for the oldest one after which probe can read the changes.
func oldestRetained(lo, hi ids.Tick, probe func(after ids.Tick) error) (ids.Tick, error) {
	for tick := lo; ; tick = lo + (hi-lo)/2 {
		switch err := probe(tick); {
		case err == nil:
			hi = tick
		case fault.HasReason(err, views.ReasonTickNotRetained):
			lo = tick
		default:
			return 0, err
		}
		if hi-lo <= replayPrecision {
			return hi, nil
		}
	}
}

// Change implements subscriber. A removed row counts too: it may have resolved before the period.
func (p *replay) Change(tick ids.Tick, d *record.Delta, last bool) error {
	if p.rows == nil {
		return errReplayed
	}
	for n := 0; d != nil && n < d.N; n++ {
		if len(p.ended) == historyQueue {
			return fault.New(fault.TooLarge, "more than %d episodes have ended", historyQueue)
		}
		if i := p.rows.instance(d, n); i.State == notify.Resolved {
			p.ended[episodeID{i.Key, i.Fired.UnixMicro()}] = episode{i, p.rows.def.view.Alert.Severity}
		}
	}
	if !last {
		return nil
	}
	return p.Progress(tick)
}

// Progress implements subscriber.
func (p *replay) Progress(tick ids.Tick) error {
	if tick >= p.until {
		return errReplayed
	}
	return nil
}
