package subscribe

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// wholeTicks holds a tick's parts back until the tick is complete.
type wholeTicks struct {
	name    string // by which the subscriber would resume; empty if it knows the ID
	selects bool   // see selective
	omits   bool   // see omitting
	to      subscriber
	// columns are those that it was told. widens: it takes rows with more behind them, once the view has these.
	columns record.Schema
	widens  bool
	// positions says that the subscriber of a stream also receives the rows that IsPosition describes.
	positions bool

	done  ids.Tick // all up to here was sent
	tick  ids.Tick // of parts
	parts []*record.Delta
	every time.Duration
	told  time.Time // when something was sent last
}

func (w *wholeTicks) take(c change) error {
	if c.rows != nil {
		if len(w.parts) > 0 && c.tick != w.tick {
			if err := w.flush(); err != nil {
				return err
			}
		}
		w.tick = c.tick
		w.parts = append(w.parts, c.rows)
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	w.done = c.tick
	if time.Since(w.told) < w.every {
		return nil
	}
	w.told = time.Now()
	return w.to.Progress(c.tick)
}

func (w *wholeTicks) flush() error {
	for i, d := range w.parts {
		if err := w.to.Change(w.tick, d, i == len(w.parts)-1); err != nil {
			return err
		}
	}
	if len(w.parts) > 0 {
		w.done, w.told = w.tick, time.Now()
	}
	w.parts = w.parts[:0]
	return nil
}

// drop forgets the parts of a tick that was not complete; it comes again.
func (w *wholeTicks) drop() { w.parts = w.parts[:0] }
