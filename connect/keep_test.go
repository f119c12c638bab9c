package connect

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Who has mended what was wrong doesn't wait for the next try.
func TestRetryAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, tries, began := &Health{}, 0, time.Now()
		ctx, stop := context.WithCancel(t.Context())
		go func() {
			synctest.Wait()
			h.Retry()
			h.Retry() // it runs by then, or waits again
		}()
		h.Keep(ctx, slog.New(slog.DiscardHandler), func() []string { return nil }, func(context.Context) error {
			if tries++; tries == 3 {
				stop()
			}
			return errors.New("the password is wrong")
		})
		if waited := time.Since(began); tries != 3 || waited > failedPause {
			t.Errorf("%d tries took %v: Retry ended no wait", tries, waited)
		}
	})
}

// The log has an error once, without secrets, and the end of the outage.
func TestHealthTells(t *testing.T) {
	var log bytes.Buffer
	h, tries := &Health{}, 0
	ctx, stop := context.WithCancel(t.Context())
	h.Keep(ctx, slog.New(slog.NewTextHandler(&log, nil)), func() []string { return []string{"hunter2"} }, func(context.Context) error {
		if tries++; tries <= 2 {
			return Outage(errors.New("dial me:hunter2@host"), "the target can't be reached")
		}
		if state, err, _, retries := h.Report(); state != Away || err != "the target can't be reached: dial me:***@host" || retries != 2 {
			t.Errorf("while it is tried again: %s, %q, %d retries", state, err, retries)
		}
		h.Set(Running)
		h.Set(Running)
		stop()
		return nil
	})
	said := log.String()
	if strings.Count(said, "must restart") != 1 || strings.Count(said, "has recovered") != 1 || strings.Contains(said, "hunter2") {
		t.Errorf("the log says\n%s", said)
	}
}

// An outage is reported until the task recovers, and does not erase an earlier report of lost records.
func TestRecoveryClearsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, recovery := range []func(*Health){(*Health).Progress, func(*Health) { time.Sleep(2 * steady) }} {
			h := &Health{}
			h.Note("lost")
			h.ended(nil, nil, slog.New(slog.DiscardHandler))
			h.Set(Running)
			_, before, _, _ := h.Report()
			recovery(h)
			if _, after, _, _ := h.Report(); before != "the connection ended" || after != "lost" {
				t.Errorf("the last error is %q, and then %q", before, after)
			}
		}
	})
}
