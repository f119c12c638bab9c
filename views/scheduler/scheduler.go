package scheduler

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/yield"
)

// Task is work that runs in bounded pieces. An implementation embeds TaskState.
type Task interface {
	// Run does one piece of work and reports whether there is more.
	Run() (more bool)
	// Background reports whether the next piece may wait for live work, as a backfill does. It must not take a lock.
	Background() bool
	state() *TaskState
}

// TaskState is the scheduler's record of a task. The zero value is an idle task without a group.
type TaskState struct {
	s    atomic.Int32
	work workTime

	// Immutable: together are those of its view; nil: the task is alone. ends: it ends what others of these have begun.
	together *Group
	ends     bool
}

func (t *TaskState) state() *TaskState { return t }

// Join adds the task to a group, before it is first woken. A consumer processes what other tasks of the group produce, so it runs in the
// same visit as they do.
func (t *TaskState) Join(g *Group, consumer bool) {
	t.together, t.ends, t.work.all = g, consumer, &g.busy
}

// Idle reports whether the task is neither queued nor running.
func (t *TaskState) Idle() bool { return t.s.Load() == taskIdle }

const (
	taskIdle    int32 = iota
	taskQueued        // in a queue
	taskRunning       // a worker has it
	taskAgain         // a worker has it, and it was woken since
)

// Group holds the queued tasks of one view. A worker runs one piece of each before it visits the next group, so rows that sources have
// read reach their targets before other views are read. The zero value is ready for use. The scheduler's lock guards it.
type Group struct {
	// Consumer, if not nil, measures the view's CPU time. It must be set before a task joins.
	Consumer *resource.Consumer

	ready  []Task
	later  []Task // have had their piece, or were woken, while a worker was here: they come with the next visit
	here   int    // workers
	queued bool   // it is among the scheduler's, or a worker is here
	behind bool   // it is busy, and so has no priority over the light groups that clients wait for
	ahead  bool   // it is light and has waited for busy groups, so it has priority until its queue is empty

	lightAt time.Time // when it last had work while it was light and awaited

	awaited atomic.Int32 // by so many readers and subscribers; needs no lock
	busy    atomic.Int64 // nanoseconds
}

// Busy returns how long workers have run the group's tasks, including tasks that no longer exist.
func (l *Group) Busy() time.Duration { return time.Duration(l.busy.Load()) }

// AddBusy adds the running time of an earlier group that this one replaces.
func (l *Group) AddBusy(d time.Duration) { l.busy.Add(int64(d)) }

func (l *Group) waits() bool { return len(l.ready)+len(l.later) > 0 }

func (l *Group) urgent() bool { return l.waits() && (l.ahead || l.awaited.Load() > 0 && !l.behind) }

func (l *Group) heavy() bool { return l != nil && l.Consumer != nil && l.Consumer.Busy() }

// take returns the next task; there must be one.
func (l *Group) take() Task {
	if len(l.ready) == 0 {
		l.ready, l.later = l.later, l.ready
	}
	t := l.ready[0]
	n := copy(l.ready, l.ready[1:])
	l.ready[n] = nil
	l.ready = l.ready[:n]
	return t
}

// Scheduler assigns tasks to workers. It has one worker more than processors, which runs only live tasks of prioritized groups while the
// others are busy. A task is queued at most once, which bounds the queues. All methods are safe for concurrent use.
type Scheduler struct {
	mu      sync.Mutex
	cond    *sync.Cond
	live    []*Group // with tasks, in turn, and nobody there
	first   []*Group // the same, of views that are awaited
	passed  bool     // the last turn was of these
	visited []*Group // somebody is there; no more than workers
	bulk    []Task
	turn    int
	closed  bool
	size    int // processors; one worker more counts
	usual   int // pieces that are being worked on by those that count, but for the one more
	workers map[*worker]struct{}
	long    int         // of these, that don't count
	looker  *time.Timer // runs look
	looksAt time.Time   // when it does; zero: it is not set
	lightAt time.Time   // when a light group that a client waits for last had work
	otherAt time.Time   // the same, among the groups other than that one
	wg      sync.WaitGroup

	idle   atomic.Bool // no live task waits or runs
	onIdle func()      // called with mu held when idle becomes true; may be nil
}

// worker is a goroutine that runs tasks.
type worker struct {
	since time.Time // when its piece began; zero: it has none
	usual bool      // that piece is among the scheduler's usual ones
	turn  yield.Turn
	long  bool   // see scheduler
	of    *Group // of its piece's task
	at    *Group // where it is; nil: nowhere
	left  int    // pieces that it may still have there
}

// heavyPiece is how long a piece may take before it counts as that of a busy group. A task that waits for a processor or for a JavaScript call reports
// no CPU time meanwhile.
const heavyPiece = 20 * time.Millisecond

func (w *worker) heavy() bool { return w.of.heavy() || time.Since(w.since) >= heavyPiece }

// mostPieces bounds a visit: a view whose targets always have more must not keep the others waiting.
const mostPieces = 256

// longPiece is how long a piece may take before its worker doesn't count.
const longPiece = 250 * time.Millisecond

const (
	// lightMemory is how long after its last work a light, awaited group is protected from busy ones.
	lightMemory = time.Second
	// lightPatience is how long such a group waits for the extra worker, and bounds Delay meanwhile.
	lightPatience = 5 * time.Millisecond
	// maxPromoted bounds the groups that promoteLight puts before the next one that a client waits for.
	maxPromoted = 4
	// bulkChoices bounds the background tasks among which the next one is chosen.
	bulkChoices = 64
)

// New returns a scheduler without workers. onIdle, if not nil, is called with the scheduler's lock held whenever Idle becomes true.
func New(onIdle func()) *Scheduler {
	s := &Scheduler{workers: map[*worker]struct{}{}, onIdle: onIdle}
	s.cond = sync.NewCond(&s.mu)
	s.idle.Store(true)
	return s
}

// Wake makes sure that t runs once more after this call.
func (s *Scheduler) Wake(t Task) {
	st := t.state()
	for {
		switch old := st.s.Load(); old {
		case taskIdle:
			if st.s.CompareAndSwap(old, taskQueued) {
				s.push(t)
				return
			}
		case taskRunning:
			if st.s.CompareAndSwap(old, taskAgain) {
				return
			}
		default:
			return
		}
	}
}

func (s *Scheduler) push(t Task) {
	t.state().work.change(doesWait, time.Now())
	bulk := t.Background()
	s.mu.Lock()
	if bulk {
		s.bulk = append(s.bulk, t)
	} else {
		s.queue(t)
	}
	s.lookLater()
	wanted := s.hasWork()
	s.mu.Unlock()
	if wanted {
		s.cond.Signal()
	}
}

// hasWork tells whether a free worker has something to do. Called with mu held.
func (s *Scheduler) hasWork() bool {
	if s.usual < s.size {
		return s.busy() || len(s.bulk) > 0
	}
	return len(s.first) > 0 || slices.ContainsFunc(s.visited, (*Group).urgent)
}

// Prioritize marks a group that a client waits for, until Deprioritize is called. Such groups get every other turn. Calls nest.
func (s *Scheduler) Prioritize(l *Group) {
	if l.awaited.Add(1) > 1 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !l.queued {
		return
	}
	if i := slices.Index(s.live, l); i >= 0 {
		s.live = slices.Delete(s.live, i, i+1)
		s.line(l)
	}
	s.cond.Signal()
}

// Deprioritize undoes one call of Prioritize.
func (s *Scheduler) Deprioritize(l *Group) { l.awaited.Add(-1) }

// Idle reports whether no live task is queued or running. It takes no lock.
func (s *Scheduler) Idle() bool { return s.idle.Load() }

// queue puts a live task to those of its view. Called with mu held.
func (s *Scheduler) queue(t Task) {
	s.idle.Store(false)
	st := t.state()
	l := st.together
	if l == nil {
		l = &Group{}
	}
	if l.here > 0 && !st.ends {
		l.later = append(l.later, t)
	} else {
		l.ready = append(l.ready, t)
	}
	if !l.queued {
		l.queued, l.ahead = true, false
		s.line(l)
	}
}

// line lets a view wait for its turn. Called with mu held.
func (s *Scheduler) line(l *Group) {
	awaited := l.awaited.Load() > 0
	if l.behind = awaited && l.heavy(); l.behind {
		l.behind = s.protectsLight()
	} else if awaited {
		if !l.lightAt.Equal(s.lightAt) {
			s.otherAt = s.lightAt
		}
		s.lightAt = time.Now()
		l.lightAt = s.lightAt
	}
	if l.ahead = l.ahead && !l.heavy(); l.ahead || awaited && !l.behind {
		s.first = append(s.first, l)
	} else {
		s.live = append(s.live, l)
	}
}

// protectsLight reports whether clients are waiting for light groups. Otherwise a busy group has the whole node. Called with mu held.
func (s *Scheduler) protectsLight() bool { return time.Since(s.lightAt) < lightMemory }

// protectsOnly reports whether l is the only reason for protectsLight. A group needs no protection from itself. Called with mu held.
func (s *Scheduler) protectsOnly(l *Group) bool {
	return l != nil && l.lightAt.Equal(s.lightAt) && time.Since(s.otherAt) >= lightMemory
}

// enter brings a worker to the next view, and leave ends its visit. Called with mu held.
func (s *Scheduler) enter(w *worker) {
	line := &s.first
	if w.usual {
		if s.passed = len(s.first) > 0 && (!s.passed || len(s.live) == 0); !s.passed {
			line = &s.live
		}
	}
	if len(*line) > 0 {
		w.at, (*line)[0] = (*line)[0], nil
		if *line = (*line)[1:]; len(*line) == 0 {
			*line = nil // frees the memory behind it
		}
		s.visited = append(s.visited, w.at)
	} else if i := slices.IndexFunc(s.visited, (*Group).urgent); i >= 0 { // he helps
		w.at = s.visited[i]
	} else {
		w.at = s.visited[slices.IndexFunc(s.visited, (*Group).waits)]
	}
	w.at.here++
	w.left = mostPieces
}

func (s *Scheduler) leave(w *worker) {
	l := w.at
	if w.at = nil; l == nil {
		return
	}
	if l.here--; l.here > 0 {
		return
	}
	s.visited = slices.DeleteFunc(s.visited, func(o *Group) bool { return o == l })
	l.ready = append(l.ready, l.later...)
	clear(l.later)
	l.later = l.later[:0]
	if l.queued = len(l.ready) > 0; l.queued {
		s.line(l)
	}
	if len(s.visited) == 0 && !s.busy() {
		if s.idle.Store(true); s.onIdle != nil {
			s.onIdle()
		}
	}
}

// busy tells whether live tasks wait. Called with mu held.
func (s *Scheduler) busy() bool {
	return len(s.live)+len(s.first) > 0 || slices.ContainsFunc(s.visited, (*Group).waits)
}

// lookLater has look run while tasks wait. Called with mu held.
func (s *Scheduler) lookLater() {
	if s.usual < s.size || s.size == 0 || s.closed || !s.busy() && len(s.bulk) == 0 {
		return
	}
	wait := longPiece
	if len(s.first) > 0 || len(s.live) > 0 && s.protectsLight() {
		wait = lightPatience
	}
	if at := time.Now().Add(wait); s.looksAt.IsZero() || at.Before(s.looksAt) {
		if s.looksAt = at; s.looker == nil {
			s.looker = time.AfterFunc(wait, s.look)
		} else {
			s.looker.Reset(wait)
		}
	}
}

// look finds the workers that have had their pieces for long, and lets others come in their place.
func (s *Scheduler) look() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := range s.workers {
		if w.long || w.since.IsZero() {
			continue
		}
		// The extra worker may have taken a piece of a group that has only turned out to be busy since.
		if took := time.Since(w.since); took >= longPiece || took >= lightPatience && !w.usual && w.heavy() && s.protectsLight() {
			w.long = true
			s.long++
			s.endPiece(w)
			if w.of != nil {
				w.of.ahead = false
			}
			s.leave(w) // the view's other tasks needn't wait for this one
		}
	}
	s.promoteLight()
	s.looksAt = time.Time{}
	if !s.closed {
		s.fill()
	}
	s.lookLater()
}

// promoteLight gives waiting light groups to the extra worker if busy groups occupy all others. A client may wait for such a group through another node,
// or the group may have looked busy when it was queued. Called with mu held.
func (s *Scheduler) promoteLight() {
	if s.usual < s.size || !s.protectsLight() {
		return
	}
	var running []*Group
	for w := range s.workers {
		if w.usual && !w.heavy() {
			return
		}
		running = append(running, w.of)
	}
	s.live = slices.DeleteFunc(s.live, func(l *Group) bool {
		if l.ahead = len(s.first) < maxPromoted && !l.heavy() && !slices.Contains(running, l); l.ahead {
			s.first = append(s.first, l)
			s.cond.Signal()
		}
		return l.ahead
	})
}

// fill starts the workers that are missing. Called with mu held.
func (s *Scheduler) fill() {
	for len(s.workers)-s.long <= s.size {
		w := &worker{}
		s.workers[w] = struct{}{}
		s.wg.Go(func() { s.work(w) })
	}
}

// Delay estimates how long the next live task has been waiting for a worker. It stays low while a busy group is the cause and clients wait for light
// ones, because the caller spaces all ticks by it.
func (s *Scheduler) Delay() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := max(firstWait(s.live), firstWait(s.first))
	if d == 0 {
		d = firstWait(s.visited)
	}
	if d > lightPatience && s.protectsLight() {
		for w := range s.workers {
			if !w.since.IsZero() && w.heavy() && !s.protectsOnly(w.of) {
				return lightPatience
			}
		}
	}
	return d
}

func firstWait(views []*Group) time.Duration {
	for _, l := range views {
		for _, tasks := range [][]Task{l.ready, l.later} {
			if len(tasks) > 0 {
				return tasks[0].state().work.waits()
			}
		}
	}
	return 0
}

// next waits for a task; nil when the scheduler is closed, or others have come in the worker's place.
func (s *Scheduler) next(w *worker) Task {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.since, w.of = (time.Time{}), nil; w.long {
		w.long = false
		s.long--
	}
	s.endPiece(w)
	spare := len(s.workers)-s.long > s.size+1
	if w.at != nil && (len(w.at.ready) == 0 || w.left == 0 || spare || s.usual >= s.size && !w.at.urgent()) {
		s.leave(w)
	}
	for w.at == nil && !s.hasWork() && !s.closed && !spare {
		s.cond.Wait()
		w.turn.End()
	}
	if s.closed || spare {
		s.leave(w)
		delete(s.workers, w)
		s.cond.Signal() // for what it has left
		return nil
	}
	w.since = time.Now()
	t := s.take(w)
	w.of = t.state().together
	s.lookLater()
	if s.hasWork() {
		s.cond.Signal()
	}
	return t
}

// take returns a worker's next task; there must be one. Called with mu held.
func (s *Scheduler) take(w *worker) Task {
	if w.usual = s.usual < s.size; w.usual {
		s.usual++
		s.turn++
	}
	if w.usual && len(s.bulk) > 0 && (s.turn%4 == 0 || !s.busy()) {
		return s.takeBulk()
	}
	if w.at == nil {
		s.enter(w)
	}
	w.left--
	return w.at.take()
}

// takeBulk returns the oldest background task of the view that has had the least of its share. Called with mu held.
func (s *Scheduler) takeBulk() Task {
	claim := func(i int) resource.Claim {
		c := resource.Claim{Class: resource.Backfill}
		if l := s.bulk[i].state().together; l != nil {
			c.Consumer = l.Consumer
		}
		return c
	}
	next := 0
	for i := 1; i < min(len(s.bulk), bulkChoices); i++ {
		if a, b := claim(i), claim(next); a.Consumer != nil && b.Consumer != nil && a.Compare(b) < 0 {
			next = i
		}
	}
	t := s.bulk[next]
	copy(s.bulk[1:], s.bulk[:next])
	s.bulk[0] = nil
	if s.bulk = s.bulk[1:]; len(s.bulk) == 0 {
		s.bulk = nil
	}
	return t
}

// endPiece makes room for another piece in the place of a worker's. Called with mu held.
func (s *Scheduler) endPiece(w *worker) {
	if w.usual {
		w.usual = false
		s.usual--
	}
}

// work runs tasks until the scheduler is closed.
func (s *Scheduler) work(w *worker) {
	for {
		w.turn.Check()
		t := s.next(w)
		if t == nil {
			return
		}
		st := t.state()
		st.s.Store(taskRunning)
		st.work.change(doesWork, w.since)
		more := t.Run()
		if !more {
			st.work.change(doesNothing, time.Now()) // before another one may have it
			if st.s.CompareAndSwap(taskRunning, taskIdle) {
				continue
			}
		}
		st.s.Store(taskQueued)
		s.push(t)
	}
}

// Run starts the workers for a number of processors. It returns when ctx has ended and all of them have finished.
func (s *Scheduler) Run(ctx context.Context, workers int) {
	s.mu.Lock()
	s.size = workers
	s.fill()
	s.mu.Unlock()
	<-ctx.Done()
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cond.Broadcast()
	s.wg.Wait()
}
