package console

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestCachedAnswerEndsWithTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, reads := &fakeNode{}, 0
		cache := newRoleCache[int](node)
		expect := func(when string, want int) {
			t.Helper()
			got, err := cache.get(t.Context(), func(context.Context) (int, error) { reads++; return reads, nil })
			if got != want || err != nil {
				t.Errorf("%s, the answer is from read %d (%v), want %d", when, got, err, want)
			}
		}
		expect("at first", 1)
		expect("without a change", 1)
		node.catalog++
		expect("after a change of the catalog", 2)
		expect("without another change", 2)
		time.Sleep(cacheLifetime)
		expect("after the answer has expired", 3)
	})
}
