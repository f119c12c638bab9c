package promapi

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/promquery"
)

func badParameter(name, format string, args ...any) error {
	return fault.New(fault.Invalid, "invalid parameter %q: %s", name, fmt.Sprintf(format, args...))
}

// The bounds of times. The engine counts nanoseconds in 64 bits.
var earliest, latest = time.Unix(-9e9, 0), time.Unix(9e9, 0)

// time returns a parameter in seconds since 1970 or in RFC 3339. It is required if `otherwise` is zero.
func (r *request) time(name string, otherwise time.Time) (time.Time, error) {
	text := r.Form.Get(name)
	switch seconds, err := strconv.ParseFloat(text, 64); {
	case text == "" && !otherwise.IsZero():
		return otherwise, nil
	case err == nil && !math.IsNaN(seconds):
		return time.UnixMilli(int64(math.Round(1000 * min(max(seconds, float64(earliest.Unix())), float64(latest.Unix()))))), nil
	case strings.HasPrefix(text, "-292273086-"): // Go clients send the extreme times of Prometheus
		return earliest, nil
	case strings.HasPrefix(text, "292277025-"):
		return latest, nil
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return t, badParameter(name, "cannot parse %.100q to a valid timestamp", text)
	}
	return time.UnixMilli(min(max(t.UnixMilli(), earliest.UnixMilli()), latest.UnixMilli())), nil
}

// duration returns a parameter in seconds or with units, or 0 if it is absent.
func (r *request) duration(name string) (time.Duration, error) {
	text := cmp.Or(r.Form.Get(name), "0")
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && math.Abs(seconds) < 9e9 {
		return time.Duration(math.Round(seconds * 1e9)), nil
	}
	d, err := model.ParseDuration(text)
	if err != nil {
		return 0, badParameter(name, "cannot parse %.100q to a valid duration", text)
	}
	return time.Duration(d), nil
}

// selectors returns the parameters match[].
func (r *request) selectors() ([][]*labels.Matcher, error) {
	all, err := promquery.Parser().ParseMetricSelectors(r.Form["match[]"])
	if err != nil {
		return nil, badParameter("match[]", "%v", err)
	}
	for _, matchers := range all {
		if !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return !m.Matches("") }) {
			return nil, badParameter("match[]", "match[] must contain at least one non-empty matcher")
		}
	}
	return all, nil
}

// truncated applies the parameter limit.
func truncated[S ~[]E, E any](r *request, all S) S {
	if r.limit <= 0 || len(all) <= r.limit {
		return all
	}
	r.out.warnings = append(r.out.warnings, "results truncated due to limit")
	return all[:r.limit]
}
