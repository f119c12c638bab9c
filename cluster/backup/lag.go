package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// Lag tracks the age of the newest backup that a continuous backup has written, or that a standby has applied.
type Lag struct {
	Subject string        // in messages, such as "the standby"
	Max     time.Duration // from which Run fails; 0: never
	Warn    func(error)

	mu       sync.Mutex
	began    time.Time
	newest   time.Time     // the moment of the newest backup; zero: there is none yet
	interval time.Duration // at which backups are expected; 0: unknown
	failure  error         // of the latest round
	reported time.Time     // when Failed last reported an error
	warned   time.Time     // zero unless it is behind
}

// minBehind is the shortest lag that counts as behind. Otherwise that is three intervals.
const minBehind = 5 * time.Second

// Reached records a backup's moment, and the interval at which the next ones are expected.
func (l *Lag) Reached(moment time.Time, interval time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.newest, l.interval, l.failure = moment, interval, nil
}

// Unchanged records a round that has succeeded without a newer backup.
func (l *Lag) Unchanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failure = nil
}

// Failed records the error of a round that will be repeated. It reports at most one error in minBehind.
func (l *Lag) Failed(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure = err; time.Since(l.reported) >= minBehind {
		l.reported = time.Now()
		l.Warn(fmt.Errorf("retrying after an error: %w", err))
	}
}

// Run runs rounds, which must return when its context ends, and meanwhile warns while they are behind. It does so independently, because a round
// can hang. It returns the error of rounds, or an error if the lag exceeds Max, or if they are behind when ctx ends.
func (l *Lag) Run(ctx context.Context, rounds func(context.Context) error) error {
	l.began = time.Now()
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- rounds(running) }()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case err := <-ended:
			if ctx.Err() == nil {
				return err
			}
			return l.final()
		case now := <-ticker.C:
			if err := l.check(now); err != nil {
				stop()
				<-ended
				return err
			}
		}
	}
}

// check warns, at most once in three intervals, and returns an error if the lag exceeds Max.
func (l *Lag) check(now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest.IsZero() && l.failure == nil { // the first round copies everything, and may take hours
		return nil
	}
	age := l.age(now)
	switch {
	case l.Max > 0 && age > l.Max:
		return fmt.Errorf("--max-lag %s is exceeded: %w", l.Max, l.describe(now))
	case !l.behind(now):
		if !l.warned.IsZero() {
			l.Warn(fmt.Errorf("%s has caught up", l.Subject))
		}
		l.warned = time.Time{}
	case now.Sub(l.warned) >= l.limit():
		l.warned = now
		l.Warn(l.describe(now))
	}
	return nil
}

func (l *Lag) final() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.newest.IsZero() || l.behind(now) {
		return fmt.Errorf("interrupted while %w", l.describe(now))
	}
	return nil
}

func (l *Lag) limit() time.Duration { return max(3*l.interval, minBehind) }

func (l *Lag) age(now time.Time) time.Duration {
	if l.newest.IsZero() {
		return now.Sub(l.began)
	}
	return now.Sub(l.newest)
}

// behind is false for backups without a known interval, unless a round has failed.
func (l *Lag) behind(now time.Time) bool {
	return (l.interval > 0 || l.failure != nil) && l.age(now) > l.limit()
}

func (l *Lag) describe(now time.Time) error {
	age := l.age(now).Round(time.Second)
	text := fmt.Sprintf("%s is behind: its newest backup is %s old", l.Subject, age)
	if l.newest.IsZero() {
		text = fmt.Sprintf("%s is behind: it has no complete backup after %s", l.Subject, age)
	}
	if l.failure != nil {
		return fmt.Errorf("%s; the last error was: %w", text, l.failure)
	}
	return errors.New(text)
}
