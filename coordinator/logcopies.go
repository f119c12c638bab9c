package coordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// keepsLog reports whether an unwanted replica must stay, because it may have the only good copy of a batch. It starts the verification of the
// primary's log, so it must be the last condition of a removal.
func (r *planRound) keepsLog(cfg *internalv1.PartitionConfig, want []string, id string) bool {
	if _, m := catalog.FindMember(r.st, id); r.logVerified == nil || m == nil || m.State == removed {
		return false
	}
	staying := catalog.ClonePartition(cfg)
	staying.InSync = slices.DeleteFunc(staying.InSync, func(id string) bool { return !slices.Contains(want, id) })
	return !r.logVerified(staying)
}

// verifiedFor is how long the verification of a log counts, if the removal that asked for it has not happened.
const verifiedFor = time.Minute

// logChecks has at most one verification for each partition.
type logChecks struct {
	mu     sync.Mutex
	checks map[uint32]*logCheck
}

type logCheck struct {
	epoch  uint64
	cancel context.CancelFunc
	passed time.Time
}

// logVerified reports whether the primary has verified its log in a configuration. Otherwise it starts that in the background.
func (l *leadership) logVerified(cfg *internalv1.PartitionConfig) bool {
	if l.c.cfg.VerifyLog == nil {
		return true
	}
	all := &l.logChecks
	all.mu.Lock()
	defer all.mu.Unlock()
	switch c := all.checks[cfg.Id]; {
	case all.checks == nil:
		all.checks = map[uint32]*logCheck{}
	case c == nil:
	case c.epoch == cfg.Epoch && (c.passed.IsZero() || time.Since(c.passed) < verifiedFor):
		return !c.passed.IsZero()
	default:
		c.cancel()
	}
	ctx, cancel := context.WithCancel(l.ctx)
	c := &logCheck{epoch: cfg.Epoch, cancel: cancel}
	all.checks[cfg.Id] = c
	l.wg.Go(func() {
		defer cancel()
		if l.verifyLog(ctx, cfg) {
			all.mu.Lock()
			c.passed = time.Now()
			all.mu.Unlock()
			signal(l.kick)
		}
	})
	return false
}

// verifyLog repeats a verification until it passes, or the configuration has changed.
func (l *leadership) verifyLog(ctx context.Context, cfg *internalv1.PartitionConfig) bool {
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: 2 * time.Second}
	for began := time.Now(); l.c.State().Partitions[cfg.Id].Epoch == cfg.Epoch; {
		err := l.c.cfg.VerifyLog(ctx, cfg)
		if err == nil || backoff.Wait(ctx) != nil {
			return err == nil
		}
		if time.Since(began) > backoff.Max && l.c.repeats.pass(err.Error(), time.Now()) {
			l.c.log.Warn("a replica is not removed until the primary has verified its log", "partition", cfg.Id, "error", err)
		}
	}
	return false
}
