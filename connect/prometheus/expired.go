package prometheus

import (
	"cmp"
	"context"
	"errors"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
)

const (
	// The server's age limit is searched for if at least manyOld samples are older than oldAge. Fewer are found by repeating requests in halves.
	manyOld = 200
	oldAge  = 30 * time.Minute
	// probeMetric names the stale markers with which the limit is searched for. Queries return no value for them.
	probeMetric = "millrace_sink_probe"
)

var tooOld = regexp.MustCompile(`out of bounds|too[ -]old`)

// refuseExpired refuses the samples that are older than the server accepts, and returns the others. The samples are sorted by time.
//
// The server's answer does not say which samples of a request are too old. The samples cannot serve as probes themselves: once the server has accepted one, it
// rejects the earlier samples of that series.
func (w *writer) refuseExpired(ctx context.Context, all []sample) ([]sample, error) {
	upTo := func(millis int64) int {
		n, _ := slices.BinarySearchFunc(all, millis+1, func(s sample, at int64) int { return cmp.Compare(s.millis, at) })
		return n
	}
	low, high := 0, upTo(time.Now().Add(-oldAge).UnixMilli())
	if high < manyOld {
		return all, nil
	}
	var reason error
	for low < high {
		at, probe := all[0].millis, all[0].series // no sample precedes the first, so a server without a limit receives no marker
		if low > 0 {
			at = all[(low+high)/2].millis
			labels := appendLabel(appendLabel(nil, "__name__", probeMetric), "time", strconv.FormatInt(at, 10))
			probe = timeSeries(labels, math.Float64frombits(staleMarker), at)
		}
		var refusal *web.Refusal
		switch err := post(ctx, w.client, probe); {
		case errors.As(err, &refusal) && tooOld.Match(refusal.Body):
			low, reason = upTo(at), cmp.Or(reason, err)
		case err != nil && refusal == nil:
			return nil, err
		default:
			high = upTo(at - 1)
		}
	}
	for _, old := range all[:low] {
		w.delivery.Add(old.id, reason)
		if w.expired++; w.expired%connect.ReportEvery == 0 {
			if err := w.delivery.Report(w.commit); err != nil {
				return nil, err
			}
		}
	}
	return all[low:], nil
}
