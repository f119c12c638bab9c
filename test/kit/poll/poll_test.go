package poll

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestRun(t *testing.T) {
	for _, c := range []struct {
		succeedAt  int
		times, err string
	}{
		{1, "[0s]", "<nil>"},
		{4, "[0s 1s 3s 7s]", "<nil>"},
		{9, "[0s 1s 3s 7s 11s]", "after 10s: check 5"},
	} {
		synctest.Test(t, func(t *testing.T) {
			start, times := time.Now(), []time.Duration{}
			err := Poller{Limit: 10 * time.Second, Min: time.Second, Max: 4 * time.Second}.Run(Complaint(func() string {
				if times = append(times, time.Since(start)); len(times) < c.succeedAt {
					return fmt.Sprint("check ", len(times))
				}
				return ""
			}))
			if fmt.Sprint(times) != c.times || fmt.Sprint(err) != c.err {
				t.Errorf("checked at %v and returned %v, want %s and %s", times, err, c.times, c.err)
			}
		})
	}
}
