package slowlock

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Each holder sleeps for a simulated second, so this test would hang with a sync.RWMutex.
func TestOrderOfHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = "rrwwrrw"
		var m Mutex
		var all sync.WaitGroup
		began, acquired := time.Now(), make([]int, len(callers))
		for i, caller := range callers {
			all.Go(func() {
				if caller == 'r' {
					m.RLock()
					defer m.RUnlock()
				} else {
					m.Lock()
					defer m.Unlock()
				}
				acquired[i] = int(time.Since(began).Seconds())
				time.Sleep(time.Second)
			})
			synctest.Wait()
		}
		all.Wait()
		if want := []int{0, 0, 1, 2, 3, 3, 4}; !slices.Equal(acquired, want) {
			t.Errorf("acquired after %v seconds, want %v", acquired, want)
		}
	})
}
