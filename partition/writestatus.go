package partition

import (
	"log/slog"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage"
)

// writeStatus records whether the log store accepts writes. The log writer's callbacks update it, and it needs no lock.
type writeStatus struct {
	store *storage.Store
	life  *lifetime
	log   *slog.Logger

	broken  atomic.Pointer[error] // no write will succeed any more
	refused atomic.Pointer[error] // writes are rejected temporarily
}

// err returns the reason why nothing can be written, or nil.
func (w *writeStatus) err() error {
	if w.life.stopped.Load() {
		return fault.New(fault.Unavailable, "this node is stopping; retry on another node")
	}
	if err := w.broken.Load(); err != nil {
		return *err
	}
	if err := w.refused.Load(); err != nil {
		return *err
	}
	return unwritable(w.store.Healthy())
}

// unwritable converts an error of the log store into a retriable one. The append itself is valid, and another node may accept it or may
// already have committed it.
func unwritable(err error) error {
	if err == nil {
		return nil
	}
	return fault.Wrap(fault.Unavailable, err, "this node's log is no longer writable; retry")
}

// setRefused records a temporary failure, or its end if err is nil.
func (w *writeStatus) setRefused(err error) {
	if err == nil {
		w.log.Info("the log is writable again")
		w.refused.Store(nil)
		return
	}
	if w.refused.Swap(&err) == nil {
		w.log.Warn("the log is temporarily not writable; appends are rejected", "error", err)
	}
}

// setBroken records a permanent failure, and returns the error for appends.
func (w *writeStatus) setBroken(err error) error {
	w.log.Error("the log is no longer writable; appends are rejected, but reads continue", "error", err)
	err = unwritable(err)
	w.broken.Store(&err)
	return err
}
