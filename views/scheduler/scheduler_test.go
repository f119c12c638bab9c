package scheduler

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/leaks"
)

type funcTask struct {
	TaskState
	fn func()
}

func (t *funcTask) Run() bool        { t.fn(); return false }
func (t *funcTask) Background() bool { return false }

// TestLongTasks: tasks that take long, more of them than there are workers, don't hold up others.
func TestLongTasks(t *testing.T) { synctest.Test(t, testLongTasks) }

func testLongTasks(t *testing.T) {
	s := New(nil)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.Run(ctx, 2)
	}()
	release, began, ran := make(chan struct{}), make(chan struct{}), make(chan struct{})
	for range 6 {
		s.Wake(&funcTask{fn: func() { began <- struct{}{}; <-release }})
	}
	for range 6 {
		<-began
	}
	s.Wake(&funcTask{fn: func() { close(ran) }})
	<-ran
	close(release)
	synctest.Wait()
	s.mu.Lock()
	if len(s.workers) != 3 || s.usual != 0 || s.long != 0 {
		t.Errorf("%d workers remain, %d busy and %d with long tasks; want 3 idle ones", len(s.workers), s.usual, s.long)
	}
	s.mu.Unlock()
	stop()
	<-ended
}

// TestOneMoreWorker: while all processors have a piece, a view that somebody waits for is worked on all the same, and no other.
func TestOneMoreWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.Run(ctx, 2)
		release := make(chan struct{})
		for range 2 {
			s.Wake(&funcTask{fn: func() { <-release }})
		}
		synctest.Wait()
		var views [2]Group
		var ran [2]atomic.Bool
		for i := range views {
			s.Wake(&funcTask{TaskState: TaskState{together: &views[i]}, fn: func() { ran[i].Store(true) }})
		}
		want := func(first, second bool) {
			t.Helper()
			if synctest.Wait(); ran[0].Load() != first || ran[1].Load() != second {
				t.Errorf("the views have run: %v and %v, want %v and %v", ran[0].Load(), ran[1].Load(), first, second)
			}
		}
		want(false, false)
		s.Prioritize(&views[1])
		want(false, true)
		close(release)
		want(true, true)
	})
}

// TestDelay has live work wait for a worker, which ticks slow down for.
func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(nil)
		if d := s.Delay(); d != 0 {
			t.Fatalf("nothing waits for %v", d)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.Wake(&funcTask{fn: cancel})
		time.Sleep(40 * time.Millisecond)
		if d := s.Delay(); d != 40*time.Millisecond {
			t.Fatalf("the task has waited for %v, not 40 ms", d)
		}
		s.Run(ctx, 1)
		if d := s.Delay(); d != 0 {
			t.Fatalf("nothing waits for %v", d)
		}
	})
}

// workAlone does all that waits with one worker, so that there is one order: run starts one more than it has processors, for views that are awaited.
func workAlone(s *Scheduler) {
	s.size = 1
	s.looksAt = time.Unix(1, 0) // nor does another come in its place on a slow machine
	w := &worker{}
	s.workers[w] = struct{}{}
	s.work(w)
}

// TestViewByView: what the sources of a view have read is in its targets before another view is read; a view with more to read waits for its next turn.
func TestViewByView(t *testing.T) {
	s := New(nil)
	var order []string
	all := make([]Group, 3)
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
		s.Wake(add(view, "a", false, nil))
	}
	for view := range all {
		target := add(view, "t", true, nil)
		again := add(view, "c", false, nil)
		s.Wake(add(view, "b", false, func() { s.Wake(again); s.Wake(target) }))
	}
	workAlone(s)
	if got, want := strings.Join(order, " "), "a0 b0 t0 a1 b1 t1 a2 b2 t2 c0 c1 c2"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// TestAwaitedViews: views that somebody waits for have every other turn, and no more.
func TestAwaitedViews(t *testing.T) {
	s := New(nil)
	const names = "abcdXY"
	order := ""
	for _, name := range names {
		f := &funcTask{fn: func() {
			order += string(name)
			s.closed = len(order) == len(names)
		}}
		if f.together = new(Group); name < 'a' {
			f.together.awaited.Add(1)
		}
		s.Wake(f)
	}
	if workAlone(s); order != "XaYbcd" {
		t.Errorf("the turns are %s", order)
	}
}

func TestMain(m *testing.M) { leaks.Main(m) }

// A client may wait for a light view through another node, so the view must not wait until the pieces of a busy one count as long.
func TestLightGroupPassesBusyWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(nil)
		go s.Run(t.Context(), 2)
		var awaited, busy, light Group
		wake := func(g *Group, fn func()) {
			s.Wake(&funcTask{TaskState: TaskState{together: g}, fn: fn})
			synctest.Wait()
		}
		s.Prioritize(&awaited)
		wake(&awaited, func() {})
		var heavyPieces, lightPieces atomic.Int64
		for range 4 {
			wake(&busy, func() { heavyPieces.Add(1); <-t.Context().Done() })
		}
		for range 8 {
			wake(&light, func() { lightPieces.Add(1) })
		}
		time.Sleep(heavyPiece + 2*lightPatience)
		if h, l := heavyPieces.Load(), lightPieces.Load(); h != 2 || l != 8 {
			t.Errorf("%d heavy and %d light pieces have started, want 2 and 8", h, l)
		}
	})
}

// Longer ticks let a view catch up, so only another view's clients may keep them short.
func TestDelayIsBoundedOnlyForOtherGroups(t *testing.T) {
	for _, c := range []struct {
		awaited []int // in this order; group 0 then becomes busy
		want    time.Duration
	}{{[]int{0, 0}, 2 * heavyPiece}, {[]int{0, 1}, lightPatience}, {[]int{1, 0, 0}, lightPatience}} {
		synctest.Test(t, func(t *testing.T) {
			s := New(nil)
			go s.Run(t.Context(), 1)
			var groups [2]Group
			for _, i := range c.awaited {
				s.Prioritize(&groups[i])
				s.Wake(&funcTask{TaskState: TaskState{together: &groups[i]}, fn: func() {}})
				time.Sleep(time.Millisecond)
				s.Deprioritize(&groups[i])
			}
			for range 2 {
				s.Wake(&funcTask{TaskState: TaskState{together: &groups[0]}, fn: func() { <-t.Context().Done() }})
			}
			time.Sleep(2 * heavyPiece)
			if got := s.Delay(); got != c.want {
				t.Errorf("after clients have waited for %v, the delay is %v, want %v", c.awaited, got, c.want)
			}
		})
	}
}
