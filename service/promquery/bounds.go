package promquery

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
)

// Prometheus 2 stores the bound of a bucket or a quantile as the target wrote it, such as le="1". Prometheus 3 and the agent store le="1.0".
// Queries treat those as one series, which would otherwise split when its sender is replaced.

var boundLabels = []string{"le", "quantile"}

// spellings returns the ways in which client libraries write the number in a label's value, beginning with that of Prometheus 3. It returns nil if
// the value is none of them.
func spellings(value string) []string {
	bound, err := strconv.ParseFloat(value, 64)
	if err != nil || math.IsInf(bound, 0) || math.IsNaN(bound) {
		return nil
	}
	decimal := strconv.FormatFloat(bound, 'f', -1, 64)
	all := []string{labels.FormatOpenMetricsFloat(bound), decimal}
	if !strings.Contains(decimal, ".") {
		all = append(all, decimal+".0")
	}
	if size := math.Abs(bound); size != 0 && (size < 1e-3 || size >= 1e7) { // Java's
		digits, power, _ := strings.Cut(strconv.FormatFloat(bound, 'E', -1, 64), "E")
		if !strings.Contains(digits, ".") {
			digits += ".0"
		}
		exponent, _ := strconv.Atoi(power) // FormatFloat has written it
		all = append(all, digits+"E"+strconv.Itoa(exponent))
	}
	if !slices.Contains(all, value) {
		return nil
	}
	return all
}

// withNormalBounds returns a series' labels as Prometheus 3 would have stored them.
func withNormalBounds(series labels.Labels) labels.Labels {
	for _, name := range boundLabels {
		if value := series.Get(name); value != "" {
			if all := spellings(value); all != nil && all[0] != value {
				series = labels.NewBuilder(series).Set(name, all[0]).Labels()
			}
		}
	}
	return series
}

// matchingAllSpellings extends a matcher that lists bounds. It returns any other matcher unchanged.
func matchingAllSpellings(m *labels.Matcher) *labels.Matcher {
	if !slices.Contains(boundLabels, m.Name) {
		return m
	}
	listed, typ := []string{m.Value}, labels.MatchRegexp
	if m.Type == labels.MatchNotEqual || m.Type == labels.MatchNotRegexp {
		typ = labels.MatchNotRegexp
	}
	var patterns []string
	if m.Type == labels.MatchRegexp || m.Type == labels.MatchNotRegexp {
		listed = append(m.SetMatches(), strings.Split(m.Value, "|")...) // few people escape the dots
		patterns = []string{"(?:" + m.Value + ")"}
	}
	own := len(patterns)
	for _, value := range listed {
		if own == 0 || m.Matches(value) == (typ == labels.MatchRegexp) {
			for _, other := range spellings(value) {
				patterns = append(patterns, regexp.QuoteMeta(other))
			}
		}
	}
	if len(patterns) == own {
		return m
	}
	if extended, err := labels.NewMatcher(typ, m.Name, strings.Join(patterns, "|")); err == nil { // it may have become too large
		return extended
	}
	return m
}
