package memory

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

func TestOnlyLargeTicksFail(t *testing.T) {
	b := NewBudget(1<<20, 1<<20)
	large, small := b.NewAccount(), b.NewAccount()
	if err := errors.Join(large.Grow("large", 1<<20), small.Grow("small", 1<<16)); err != nil {
		t.Fatal(err)
	}
	if err := large.Grow("large", 1); fault.KindOf(err) != fault.Exhausted {
		t.Errorf("above the limit: %v", err)
	}
	if large.Free(); b.TickBytes() != 1<<16 {
		t.Errorf("%d bytes remain, want those of the small tick", b.TickBytes())
	}
	b.Abort()
	if err := small.Grow("small", 0); fault.KindOf(err) != fault.Canceled {
		t.Errorf("after Abort: %v", err)
	}
}

func TestLargeTicksEndInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(1<<20, 1<<20)
		first, second := b.NewAccount(), b.NewAccount()
		if err := errors.Join(first.Grow("v", 1<<19), second.Grow("v", 1<<19)); err != nil {
			t.Fatal(err)
		}
		var abort atomic.Bool
		expectWait := func(a *Account, want time.Duration) {
			t.Helper()
			began := time.Now()
			if a.AwaitTurn(&abort); time.Since(began).Truncate(time.Second) != want {
				t.Errorf("waited for %v, want %v", time.Since(began), want)
			}
		}
		first.InputComplete()
		expectWait(&first, 0)
		expectWait(&second, 0) // it still depends on its sources
		second.InputComplete()
		time.AfterFunc(time.Second, first.EndTurn)
		expectWait(&second, time.Second)
		time.AfterFunc(time.Second, func() { abort.Store(true) })
		expectWait(&first, time.Second)
	})
}
