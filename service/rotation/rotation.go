// Package rotation moves a running node to a new master key, by wrapping its data keys again. It rewrites no data.
package rotation

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/encryption"
)

const (
	// checkEvery is how often the master keys are read.
	checkEvery = 2 * time.Second
	// recheckEvery is how often the key files are read while the master key is unchanged. Another node may have wrapped the archive's.
	recheckEvery = time.Minute
)

// Service follows the master keys of one node. The zero value stands for a node without encryption.
type Service struct {
	Master *encryption.Master
	Rewrap func(context.Context) error // wraps all data keys with the current master key
	Chores *chores.Clock
	Log    *slog.Logger

	status atomic.Pointer[string]
}

// Status returns "off", the fingerprint of the one master key that the node needs, or what keeps it from that.
func (s *Service) Status() string {
	if !s.Master.Enabled() {
		return "off"
	}
	return *cmp.Or(s.status.Load(), new("starting"))
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	turn := s.Chores.Every(checkEvery)
	defer turn.Stop()
	for checked := (time.Time{}); turn.Await(ctx) == nil; {
		err := s.Master.Load()
		status := s.Master.Fingerprint()
		if err == nil && (status != s.Status() || time.Since(checked) >= recheckEvery) {
			limited, cancel := context.WithTimeout(ctx, recheckEvery)
			err, checked = s.Rewrap(limited), time.Now()
			cancel()
		}
		if err != nil {
			status = "failing; see the node's log"
		}
		switch {
		case status == s.Status() || ctx.Err() != nil:
		case err != nil:
			s.Log.Error("cannot read or apply the encryption keys; the node may not be able to restart", "error", err)
		default:
			s.Log.Info("the data keys are wrapped with the current encryption key", "fingerprint", status)
		}
		s.status.Store(&status)
	}
	return nil
}
