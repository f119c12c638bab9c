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

// replayPeriods are tried in turn, because a view retains its changes for about a minute, or for as long as its option history says.
var replayPeriods = []time.Duration{15 * time.Minute, time.Minute, 45 * time.Second, 15 * time.Second}

var errReplayed = fault.New(fault.Conflict, "the replay has reached the snapshot")

// replay collects the episodes that ended before a snapshot. The alert's previous node may not have stored them, and the snapshot lacks those of instances
// that have become pending again.
type replay struct {
	rows  *alertFollower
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
	for _, period := range replayPeriods {
		after := until - min(ids.Tick(period.Microseconds()), until-created)
		if err = r.svc.Follower.Follow(ctx, def.object, after, 0, 0, p); errors.Is(err, errReplayed) {
			return p.ended, nil
		} else if !fault.HasReason(err, views.ReasonTickNotRetained) {
			break
		}
	}
	return p.ended, err
}

// Change implements subscriber. A removed row counts too: it may have resolved before the period.
func (p *replay) Change(tick ids.Tick, d *record.Delta, last bool) error {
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
