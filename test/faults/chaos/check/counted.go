package check

import (
	"fmt"
	"strconv"
	"strings"
)

// Counted judges the counts that a view gives for the keys 0, 1, ...: each at least what had been acknowledged before the question, and
// at most what had been sent when the answer came. It returns what is wrong.
func Counted(rows []Row, acked, sent []int64) string {
	counts := make([]int64, len(sent))
	for _, r := range rows {
		key, count, _ := strings.Cut(r, "|")
		k, err := strconv.Atoi(key)
		c, err2 := strconv.ParseInt(count, 10, 64)
		if err != nil || err2 != nil || k < 0 || k >= len(counts) || counts[k] != 0 {
			return fmt.Sprintf("the row %q isn't one of the view, or comes twice", r)
		}
		counts[k] = c
	}
	for k, c := range counts {
		if c < acked[k] {
			return fmt.Sprintf("key %d is counted %d times, and %d records had been acknowledged", k, c, acked[k])
		}
		if c > sent[k] {
			return fmt.Sprintf("key %d is counted %d times, and %d records had been sent", k, c, sent[k])
		}
	}
	return ""
}
