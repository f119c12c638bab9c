package panels

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/deparse"
)

const (
	// budget is the share of one core that the queries of all open dashboards of a node may use in any case, and those of one dashboard at most.
	budget = 0.06
	// Together they may also use idleShare of the processors that would be idle without them, apart from idleReserve.
	idleShare, idleReserve = 0.5, 0.5
	// idleInterval is the least time between two measurements of idle processors.
	idleInterval = time.Second
)

// Display turns the rows of a panel into the form that viewers receive. It runs once per evaluation, however many viewers there are.
type Display interface {
	// TimeAxis returns the column along which a panel is drawn over time, or -1, and how many of the newest rows to fetch.
	TimeAxis(options map[string]string, columns record.Schema) (column, limit int)
	// Begin returns the destination of a panel's rows. The selector is nil unless they are rows of one materialized view.
	Begin(options map[string]string, columns record.Schema, rows *deparse.RowSelector) Renderer
}

// Renderer collects the rows of one evaluation.
type Renderer interface {
	// Add copies rows, and reports whether it accepts more.
	Add(*record.Delta) bool
	// Warn adds a warning about the rows.
	Warn(text string)
	Render() ([]byte, error)
}

// Hub holds what the viewers of a node share. It has at most one feed for each open Viewer.
type Hub struct {
	Display Display
	// IdleProcessors returns the average number of idle processors since its last call. It may be nil.
	IdleProcessors func() float64

	meter meter
	mu    sync.Mutex
	feeds map[digest]*feed

	spare    float64       // processors that the feeds may use beyond budget
	measured time.Time     // when spare was set
	spent    time.Duration // the cost of all evaluations since then
}

// feed is the sequence of frames of the viewers that have the same plans.
type feed struct {
	key     digest
	viewers int     // guarded by Hub.mu
	demand  float64 // guarded by Hub.mu: the share of a core that it needs to keep its refresh interval

	turn  chan struct{} // holds a token while a viewer reads or replaces frame
	frame *Frame        // nil before the first evaluation
}

func (h *Hub) join(key digest) *feed {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := h.feeds[key]
	if f == nil {
		if h.feeds == nil {
			h.feeds = map[digest]*feed{}
		}
		f = &feed{key: key, turn: make(chan struct{}, 1)}
		h.feeds[key] = f
	}
	f.viewers++
	return f
}

func (h *Hub) leave(f *feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f.viewers--; f.viewers == 0 {
		delete(h.feeds, f.key)
	}
}

// pace records the cost of a feed's latest evaluation, and returns the time until its next one.
func (h *Hub) pace(f *feed, cost, refresh time.Duration) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	f.demand = cost.Seconds() / refresh.Seconds()
	demands := make([]float64, 0, len(h.feeds))
	for _, other := range h.feeds {
		demands = append(demands, min(other.demand, budget))
	}
	h.spent += cost
	h.measureSpare()
	return max(refresh, time.Duration(float64(cost)/min(fairShare(demands, budget+h.spare), budget)))
}

// measureSpare updates spare if that is due. h.mu is held.
func (h *Hub) measureSpare() {
	if elapsed := time.Since(h.measured); h.IdleProcessors != nil && elapsed >= idleInterval {
		h.spare = idleShare * max(0, h.IdleProcessors()+h.spent.Seconds()/elapsed.Seconds()-idleReserve)
		h.measured, h.spent = time.Now(), 0
	}
}

// fairShare returns the most that one consumer gets under max-min fairness: small demands are met in full, and the others divide the rest equally.
func fairShare(demands []float64, total float64) float64 {
	slices.Sort(demands)
	for i, d := range demands {
		share := total / float64(len(demands)-i)
		if d > share || i == len(demands)-1 {
			return share
		}
		total -= d
	}
	return total
}
