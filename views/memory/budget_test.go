package memory

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
)

func newBudget() *Budget {
	return NewBudget(resource.NewGovernor(resource.Config{ViewBytes: 1 << 20}), 1<<20)
}

func TestOnlyLargeViewsFail(t *testing.T) {
	b := newBudget()
	var marks []bool
	ctx, abort := context.WithCancel(t.Context())
	large := b.NewView(ctx, resource.Spec{ID: 1}, func(large bool) { marks = append(marks, large) }).NewAccount()
	small := b.NewView(ctx, resource.Spec{ID: 2}, nil).NewAccount()
	if err := errors.Join(large.Grow(1<<20), small.Grow(1<<16)); err != nil {
		t.Fatal(err)
	}
	if err := large.Grow(0); fault.KindOf(err) != fault.Exhausted {
		t.Errorf("above the limit: %v", err)
	}
	if large.Free(); b.TickBytes() != 1<<16 || !slices.Equal(marks, []bool{true, false}) {
		t.Errorf("%d bytes remain, want those of the small tick; the large view was marked %v", b.TickBytes(), marks)
	}
	abort()
	if err := small.Grow(0); fault.KindOf(err) != fault.Canceled {
		t.Errorf("after the context has ended: %v", err)
	}
}

func TestLargeTicksEndInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget().NewView(t.Context(), resource.Spec{}, nil)
		first, second := b.NewAccount(), b.NewAccount()
		if err := errors.Join(first.Grow(1<<19), second.Grow(1<<19)); err != nil {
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
