package views

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type funcTask struct {
	taskState
	fn func()
}

func (t *funcTask) run() bool        { t.fn(); return false }
func (t *funcTask) background() bool { return false }

// TestLongTasks: tasks that take long, more of them than there are workers, don't hold up others.
func TestLongTasks(t *testing.T) {
	s := newScheduler()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.run(ctx, 2)
	}()
	release, began, ran := make(chan struct{}), make(chan struct{}), make(chan struct{})
	for range 6 {
		s.wake(&funcTask{fn: func() { began <- struct{}{}; <-release }})
	}
	for range 6 {
		<-began
	}
	s.wake(&funcTask{fn: func() { close(ran) }})
	<-ran
	close(release)
	eventually(t, "only the workers are left", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.workers) == 3 && s.usual == 0 && s.long == 0
	})
	stop()
	<-ended
}

// TestOneMoreWorker: while all processors have a piece, a view that somebody waits for is worked on all the same, and no other.
func TestOneMoreWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.run(ctx, 2)
		release := make(chan struct{})
		for range 2 {
			s.wake(&funcTask{fn: func() { <-release }})
		}
		synctest.Wait()
		var views [2]viewTasks
		var ran [2]atomic.Bool
		for i := range views {
			s.wake(&funcTask{taskState: taskState{together: &views[i]}, fn: func() { ran[i].Store(true) }})
		}
		want := func(first, second bool) {
			t.Helper()
			if synctest.Wait(); ran[0].Load() != first || ran[1].Load() != second {
				t.Errorf("the views have run: %v and %v, want %v and %v", ran[0].Load(), ran[1].Load(), first, second)
			}
		}
		want(false, false)
		s.await(&views[1])
		want(false, true)
		close(release)
		want(true, true)
	})
}

// TestDelay has live work wait for a worker, which ticks slow down for.
func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler()
		if d := s.delay(); d != 0 {
			t.Fatalf("nothing waits for %v", d)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.wake(&funcTask{fn: cancel})
		time.Sleep(40 * time.Millisecond)
		if d := s.delay(); d != 40*time.Millisecond {
			t.Fatalf("the task has waited for %v, not 40 ms", d)
		}
		s.run(ctx, 1)
		if d := s.delay(); d != 0 {
			t.Fatalf("nothing waits for %v", d)
		}
	})
}

// workAlone does all that waits with one worker, so that there is one order: run starts one more than it has processors, for views that are awaited.
func workAlone(s *scheduler) {
	s.size = 1
	s.looking = true // nor does another come in its place on a slow machine
	w := &worker{}
	s.workers[w] = struct{}{}
	s.work(w)
}

// TestViewByView: what the sources of a view have read is in its targets before another view is read; a view with more to read waits for its next turn.
func TestViewByView(t *testing.T) {
	s := newScheduler()
	var order []string
	all := make([]viewTasks, 3)
	left := 0
	add := func(view int, name string, ends bool, then func()) *funcTask {
		f := &funcTask{fn: func() {
			order = append(order, name+string(rune('0'+view)))
			if then != nil {
				then()
			}
			left--
			s.closed = left == 0
		}}
		f.together, f.ends = &all[view], ends
		left++
		return f
	}
	for view := range all { // the sources as partitions close a tick: one of each view, then the other
		s.wake(add(view, "a", false, nil))
	}
	for view := range all {
		target := add(view, "t", true, nil)
		again := add(view, "c", false, nil)
		s.wake(add(view, "b", false, func() { s.wake(again); s.wake(target) }))
	}
	workAlone(s)
	if got, want := strings.Join(order, " "), "a0 b0 t0 a1 b1 t1 a2 b2 t2 c0 c1 c2"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// TestAwaitedViews: views that somebody waits for have every other turn, and no more.
func TestAwaitedViews(t *testing.T) {
	s := newScheduler()
	const names = "abcdXY"
	order := ""
	for _, name := range names {
		f := &funcTask{fn: func() {
			order += string(name)
			s.closed = len(order) == len(names)
		}}
		if f.together = new(viewTasks); name < 'a' {
			f.together.awaited.Add(1)
		}
		s.wake(f)
	}
	if workAlone(s); order != "XaYbcd" {
		t.Errorf("the turns are %s", order)
	}
}
