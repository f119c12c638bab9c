package influxdb

import (
	"bytes"
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connect/web"
)

var (
	droppedCount  = regexp.MustCompile(`partial write: .* dropped=(\d+)`)
	expiredPoints = regexp.MustCompile(`partial write: (points beyond|dropped \d+ points outside) retention policy`)
	fieldConflict = regexp.MustCompile(`field type conflict: input field \\?"(\w+)\\?"`)
)

// readPartialWrite uses the answer to a request to shorten the search for the refused points. It returns their number if all of them have expired.
func readPartialWrite(err error, items []web.Item) (expired int) {
	var refusal *web.Refusal
	if !errors.As(err, &refusal) {
		return 0
	}
	match := droppedCount.FindSubmatch(refusal.Body)
	if match == nil {
		return 0
	}
	dropped, _ := strconv.Atoi(string(match[1])) // it consists of digits
	if conflict := fieldConflict.FindSubmatch(refusal.Body); conflict != nil {
		// The count alone does not suffice, because a point may be counted for each of its fields.
		field := regexp.MustCompile("[ ,]" + string(conflict[1]) + "=")
		refusal.All = dropped >= len(items) && !slices.ContainsFunc(items, func(item web.Item) bool { return !field.Match(item.Body) })
		return 0
	}
	if refusal.All = dropped == len(items); !expiredPoints.Match(refusal.Body) {
		return 0
	}
	if refusal.All {
		return dropped
	}
	// In the order of time, one half of each request is either accepted or refused as a whole.
	slices.SortStableFunc(items, func(a, b web.Item) int { return cmp.Compare(timeOf(a.Body), timeOf(b.Body)) })
	return 0
}

// timeOf returns the timestamp with which every line of the sink ends.
func timeOf(line []byte) int64 {
	nanos, _ := strconv.ParseInt(string(bytes.TrimSpace(line[bytes.LastIndexByte(line, ' '):])), 10, 64)
	return nanos
}
