package partition

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/partition/replica"
)

// watch calls Elapse every watchInterval for the replicas that have a timeout pending. It sleeps while none has, and a shorter wait, such as
// that of most commits, does not wake it.
type watch struct {
	mu    sync.Mutex
	added []*hosted
	timer *time.Timer // runs while any replica is watched
	runs  bool
}

const watchInterval = 50 * time.Millisecond

func (w *watch) init() {
	w.timer = time.NewTimer(watchInterval)
	w.timer.Stop()
}

func (w *watch) add(hd *hosted) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.added = append(w.added, hd)
	if !w.runs {
		w.runs = true
		w.timer.Reset(watchInterval)
	}
}

func (w *watch) run(ctx context.Context, h *Host) {
	defer w.timer.Stop()
	var active []*hosted
	for {
		select {
		case <-w.timer.C:
		case <-ctx.Done():
			return
		}
		w.mu.Lock()
		active = append(active, w.added...)
		clear(w.added)
		w.added = w.added[:0]
		w.mu.Unlock()
		var out outcome
		kept := active[:0]
		for _, hd := range active {
			hd.event(&out, func(r *replica.Replica) { r.Elapse(h.clock.uptime()) })
			hd.mu.Lock() // settle tests watched under this lock, so a replica is neither lost nor added twice
			if hd.watched = !hd.r.Removed() && hd.r.NeedsTime(); hd.watched {
				kept = append(kept, hd)
			}
			hd.mu.Unlock()
		}
		clear(active[len(kept):])
		active = kept
		h.finish(&out)
		w.mu.Lock()
		if w.runs = len(active)+len(w.added) > 0; w.runs {
			w.timer.Reset(watchInterval)
		}
		w.mu.Unlock()
	}
}
