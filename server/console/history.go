package console

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Names of the figures that nodes have a history of, as Series.Name has them.
const (
	figureRecords = "records" // that came into a stream, a second
	figureBytes   = "bytes"   // likewise
	figureLag     = "lag"     // of a view, seconds
	figureErrors  = "errors"  // of a node, a second

	figureBacklog      = "backlog"      // of a queue, jobs
	figureAcknowledged = "acknowledged" // of a queue, jobs per second
	figureFailures     = "failures"     // of a queue, attempts per second
)

const (
	// sampleStep is the time between two points of a chart: nodes take a sample as often.
	sampleStep = 5 * time.Second
	// sampleReach is over which samples a point is the mean: nodes don't take theirs at the same moments, and each must have one in it.
	sampleReach = 2 * sampleStep
	// missedFor is for how long before the last time that nodes were asked one of them may not have answered, without a gap in the charts.
	missedFor = time.Minute
)

// metricHistory holds the last hour's metrics of all nodes, and requests only the samples that it lacks. All roles share the samples; lastHour
// filters them for each role.
type metricHistory struct {
	backend interface {
		visibility
		History(ctx context.Context, since time.Time) ([]Series, error)
	}

	mu     sync.Mutex // guards the fields below, and is held during a request to the nodes
	at     time.Time  // of the last request
	series []*Series
}

// lastHour fetches new samples, and returns the series that the role may see. Callers can read them without the lock, because a series
// changes only by appending and by reslicing.
func (m *metricHistory) lastHour(ctx context.Context) ([]Series, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if now.Sub(m.at) >= sampleStep {
		fresh, err := m.backend.History(ctx, m.since(now))
		if err != nil {
			return nil, err
		}
		m.at = now
		m.merge(fresh, now.Add(-time.Hour).UnixMilli())
	}
	out, sees := make([]Series, 0, len(m.series)), map[string]bool{}
	for _, x := range m.series {
		may, known := sees[x.Object]
		if !known {
			may = m.backend.Sees(ctx, x.Object)
			sees[x.Object] = may
		}
		if may {
			out = append(out, *x)
		}
	}
	return out, nil
}

// since returns the time from which samples may be missing: that of the newest sample of the node that lags most.
func (m *metricHistory) since(now time.Time) time.Time {
	newest := map[string]int64{}
	for _, x := range m.series {
		newest[x.Node] = max(newest[x.Node], x.At[len(x.At)-1])
	}
	if len(newest) == 0 {
		return now.Add(-time.Hour)
	}
	since := now.UnixMilli()
	for _, at := range newest {
		since = min(since, at)
	}
	return time.UnixMilli(max(since, m.at.Add(-missedFor).UnixMilli())) // not relative to now, because the last request may be hours old
}

// merge adds samples. It then removes the samples that are older than from, and the series that have none left.
func (m *metricHistory) merge(fresh []Series, from int64) {
	type key struct{ node, name, object string }
	have := make(map[key]*Series, len(m.series))
	for _, x := range m.series {
		have[key{x.Node, x.Name, x.Object}] = x
	}
	for _, f := range fresh {
		if len(f.At) == 0 {
			continue
		}
		k := key{f.Node, f.Name, f.Object}
		x := have[k]
		if x == nil {
			x = &Series{Node: f.Node, Name: f.Name, Object: f.Object}
			have[k] = x
			m.series = append(m.series, x)
		}
		next := 0
		if len(x.At) > 0 {
			next, _ = slices.BinarySearch(f.At, x.At[len(x.At)-1]+1)
		}
		x.At, x.Values = append(x.At, f.At[next:]...), append(x.Values, f.Values[next:]...)
	}
	for _, x := range m.series {
		old, _ := slices.BinarySearch(x.At, from)
		x.At, x.Values = x.At[old:], x.Values[old:]
	}
	m.series = slices.DeleteFunc(m.series, func(x *Series) bool { return len(x.At) == 0 })
}

// total is one line of a chart: of the series that fit, join adds up or takes the largest at each time. Where none has a sample it has nil.
func total(all []Series, times []int64, fits func(*Series) bool, join func(a, b float64) float64) []*float64 {
	values, have := make([]float64, len(times)), make([]bool, len(times))
	reach := sampleReach.Milliseconds()
	for i := range all {
		x := &all[i]
		if !fits(x) {
			continue
		}
		from, to, sum := 0, 0, 0.0 // samples of the window that ends at a point
		for t, at := range times {
			for to < len(x.At) && x.At[to] <= at*1000 {
				sum += x.Values[to]
				to++
			}
			for from < to && x.At[from] <= at*1000-reach {
				sum -= x.Values[from]
				from++
			}
			if from == to {
				sum = 0 // what adding and taking away leaves of digits
				continue
			}
			v := max(0, sum/float64(to-from))
			if have[t] {
				v = join(values[t], v)
			}
			values[t], have[t] = v, true
		}
	}
	out := make([]*float64, len(times))
	for t := range values {
		if have[t] {
			out[t] = &values[t]
		}
	}
	return out
}

func sum(a, b float64) float64     { return a + b }
func largest(a, b float64) float64 { return max(a, b) }

// timesOf are the points of a chart of the last hour, from the first sample on, in seconds.
func timesOf(all []Series) []int64 {
	first, last := int64(0), int64(0)
	for i := range all {
		if at := all[i].At; first == 0 || at[0] < first {
			first = at[0]
		}
		last = max(last, all[i].At[len(all[i].At)-1])
	}
	step := sampleStep.Milliseconds()
	var out []int64
	for at := (first + step - 1) / step * step; at <= last; at += step {
		out = append(out, at/1000)
	}
	return out
}

// rates returns the latest number of records per second that were appended to each stream.
func (m *metricHistory) rates(ctx context.Context) (map[string]*float64, error) {
	all, err := m.lastHour(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string]*float64{}
	oldest := time.Now().Add(-missedFor).UnixMilli()
	for i := range all {
		x, last := &all[i], len(all[i].At)-1
		if x.Name != figureRecords || x.At[last] < oldest {
			continue
		}
		if out[x.Object] == nil {
			out[x.Object] = new(float64)
		}
		*out[x.Object] += x.Values[last]
	}
	return out, nil
}
