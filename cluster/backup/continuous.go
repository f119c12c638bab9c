package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// Schedule configures a continuous backup.
type Schedule struct {
	Every      time.Duration // between the starts of two rounds
	StateEvery time.Duration // between the rounds that read all state, count all rows and check that all files exist
	Keep       time.Duration // the age at which its backups are removed
	MaxLag     time.Duration // see Lag.Max
	Reuse      Reuse         // of the first round; later ones trust the files that it has verified or written
	// Permit, unless it is nil, is called before each round. An error of kind Invalid ends the series.
	Permit func(context.Context) error
}

// Validate returns an error of kind Invalid, which names the flag.
func (s Schedule) Validate() error {
	switch {
	case s.Every < time.Second: // IDs have a resolution of one second
		return fault.New(fault.Invalid, "--every %s is too short; specify at least 1s", s.Every)
	case s.StateEvery <= 0:
		return fault.New(fault.Invalid, "--state-every must be positive, such as 1h")
	case s.MaxLag < 0 || s.MaxLag > 0 && s.MaxLag <= s.Every:
		return fault.New(fault.Invalid, "--max-lag %s must be longer than --every %s", s.MaxLag, s.Every)
	}
	return nil
}

// maxRetryPause bounds the pause after a round that has failed.
const maxRetryPause = 10 * time.Second

// Continuous takes a backup at an interval until ctx ends, and thins out the older ones. It calls done after each backup, and warn for each
// problem; warn must be safe for concurrent use.
//
// It retries every error, except one before the first backup that is unlikely to pass, such as a denied login. See Lag.Run for the result.
func Continuous(ctx context.Context, s Store, dial Dialer, schedule Schedule, done func(*Result), warn func(error)) error {
	if err := schedule.Validate(); err != nil {
		return err
	}
	c := &continuous{store: s, dial: dial, schedule: schedule, done: done, series: series{interval: schedule.Every}}
	c.lag = &Lag{Subject: "the continuous backup", Max: schedule.MaxLag, Warn: warn}
	return c.lag.Run(ctx, c.run)
}

type continuous struct {
	store    Store
	dial     Dialer
	schedule Schedule
	done     func(*Result)
	lag      *Lag

	series  series
	counted time.Time // when the last round began that counted rows; zero before the first backup
	thinner *thinner
}

func (c *continuous) run(ctx context.Context) error {
	for {
		began, pause := time.Now(), c.schedule.Every
		var err error
		if c.schedule.Permit != nil {
			if err = c.schedule.Permit(ctx); fault.KindOf(err) == fault.Invalid {
				return err
			}
		}
		if err == nil {
			err = c.round(ctx, began)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			if c.counted.IsZero() && !again(err) && fault.KindOf(err) != fault.Deadline {
				return err
			}
			c.lag.Failed(err)
			pause = min(pause, maxRetryPause)
		}
		if err := retry.Pause(ctx, time.Until(began.Add(pause))); err != nil {
			return err
		}
	}
}

func (c *continuous) note(err error) {
	if again(err) {
		c.lag.Failed(err)
	} else {
		c.lag.Warn(err)
	}
}

// round takes one backup.
func (c *continuous) round(ctx context.Context, began time.Time) error {
	if began.Sub(c.counted) >= c.schedule.StateEvery {
		c.series.restart()
	}
	files, progress := newInventory(c.store, c.schedule.Reuse, c.note), &Progress{}
	t, err := take(ctx, files, c.dial, &c.series, progress)
	if err != nil {
		return err
	}
	m := t.manifest
	c.schedule.Reuse = ReuseTrusted
	c.series.advance(m, t.cut, t.timeline, progress.Done.Load())
	if m.CountedBackup == "" {
		c.counted = began
	}
	c.lag.Reached(t.attempted, c.schedule.Every)
	c.done(t.result)
	if c.thinner == nil || c.thinner.cluster != m.ClusterId {
		c.thinner = newThinner(c.store, m.ClusterId, c.schedule.Keep)
	}
	if err := c.thinner.thin(ctx, m, t.timeline, files.written); err != nil && ctx.Err() == nil {
		c.lag.Warn(fmt.Errorf("older backups could not be thinned out: %w", err))
	}
	return nil
}
