package prometheus

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"golang.org/x/sync/errgroup"
)

const (
	targetSeries   = 500
	scrapeMillis   = 15_000
	requestSamples = 2000 // Prometheus's default
)

// fleet generates the scrapes of targets. Of their series, 40 % are counters with random integer steps, 20 % counters of seconds with two decimals,
// 20 % gauges on a random walk, and 20 % constant. One scrape in ten is a few milliseconds late.
type fleet struct {
	targets    int
	generation int // is part of each target's name
	values     []int64
	random     *rand.Rand
}

func newFleet(series int) *fleet {
	f := &fleet{targets: series / targetSeries, values: make([]int64, series), random: rand.New(rand.NewPCG(1, 2))}
	for i := range f.values {
		f.values[i] = f.random.Int64N(1_000_000)
	}
	return f
}

// seriesLabels has the name and the own labels of each series of a target.
var seriesLabels = sync.OnceValue(func() (all [][]prompb.Label) {
	for i := range targetSeries {
		name, own := fmt.Sprintf("app_setting_%d_info", i), []string(nil)
		switch {
		case i < 100:
			name, own = fmt.Sprintf("http_%d_requests_total", i/10), []string{"method", []string{"GET", "POST"}[i%2], "status", fmt.Sprint(100 + i%10/2*100)}
		case i < 200:
			name, own = fmt.Sprintf("http_%d_duration_seconds_bucket", i/10-10), []string{"le", strings.Fields("0.01 0.025 0.05 0.1 0.25 0.5 1.0 2.5 5.0 +Inf")[i%10]}
		case i < 300:
			name, own = fmt.Sprintf("cpu_%d_seconds_total", i/4-50), []string{"mode", []string{"idle", "iowait", "system", "user"}[i%4]}
		case i < 400:
			name = fmt.Sprintf("memory_%d_bytes", i-300)
		}
		all = append(all, prompb.FromLabels(labels.FromStrings(append(own, "__name__", name)...), nil))
	}
	return all
})

func (f *fleet) next(series int) float64 {
	switch v, kind := &f.values[series], series%targetSeries/100; kind {
	case 0, 1:
		*v += f.random.Int64N(100)
	case 2:
		*v += f.random.Int64N(1500)
		return float64(*v) / 100
	case 3:
		*v += f.random.Int64N(201) - 100
		return float64(*v * 4096)
	}
	return float64(f.values[series])
}

// scrape sends one sample of each series, in up to four concurrent requests.
func (f *fleet) scrape(millis int64, to api) error {
	var senders errgroup.Group
	senders.SetLimit(4)
	for first := 0; first < f.targets; first += requestSamples / targetSeries {
		req, space := &prompb.WriteRequest{Timeseries: make([]prompb.TimeSeries, 0, requestSamples)}, make([]prompb.Label, 0, 6*requestSamples)
		for target := first; target < min(first+requestSamples/targetSeries, f.targets); target++ {
			at := millis + int64(target*scrapeMillis/f.targets) + max(0, f.random.Int64N(50)-44)
			shared := prompb.FromLabels(labels.FromStrings("cluster", fmt.Sprint("eu-", target%3), "instance", fmt.Sprintf("host-%d-%d:9100", f.generation, target), "job", fmt.Sprint("job-", target%10)), nil)
			for i, own := range seriesLabels() {
				from := len(space)
				space = append(append(append(space, own[0]), shared...), own[1:]...)
				req.Timeseries = append(req.Timeseries, prompb.TimeSeries{Labels: space[from:], Samples: []prompb.Sample{{Timestamp: at, Value: f.next(target*targetSeries + i)}}})
			}
		}
		senders.Go(func() error { return to.send("", req) })
	}
	return senders.Wait()
}

// load sends the scrapes with the numbers from `from` up to `to`, of which the first is at the epoch.
func (f *fleet) load(t testing.TB, from, to int, server api) {
	t.Helper()
	for i := from; i < to; i++ {
		must(t, f.scrape(epoch*1000+int64(i)*scrapeMillis, server))
	}
}
