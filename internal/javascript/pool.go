package javascript

import (
	"context"
	"hash/maphash"
	"runtime"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/resource"
)

// maxWidth bounds the workers of one view, or of one role's statements.
const maxWidth = 4

// usualMemory is the memory limit with which a function is tried first, in bytes. Only one worker at a time has MaxMemory, which bounds the sum.
const usualMemory = 16 << 20

// maxLargeFunctions bounds the functions that the pool remembers to need MaxMemory.
const maxLargeFunctions = 256

// workers is shared by the whole process, as the CPUs and the memory that it protects are.
var workers = newPool(min(runtime.GOMAXPROCS(0), maxWidth))

// pool assigns workers to requests. It has two workers more than one caller may use: one for all other callers, and one that only views which keep
// up may use. No query or slow view can therefore delay such a view.
type pool struct {
	width int
	seed  maphash.Seed

	mu        sync.Mutex
	running   []*lease
	waiting   []*lease   // in order of arrival
	idle      []*process // the most recently used last, so that the others exit
	idleLarge *process   // the worker that has been allowed MaxMemory
	large     map[uint64]bool
}

func newPool(width int) *pool {
	return &pool{width: width, seed: maphash.MakeSeed(), large: map[uint64]bool{}}
}

// lease is the right to use a worker for one request.
type lease struct {
	ctx     context.Context
	claim   resource.Claim // without a consumer for callers that have no task
	caller  caller
	group   string
	limit   int64 // of the group's workers; 0: none
	width   int   // the most workers of its caller
	urgent  bool  // it is for a view that keeps up
	large   bool  // it has MaxMemory
	worker  *process
	granted chan struct{}
}

// caller is a view, or all statements of a role.
type caller struct {
	view *resource.Consumer
	role uint64
}

// acquire waits for a worker, which the caller must release.
func (p *pool) acquire(task *resource.Meter, f *Function) (*lease, error) {
	l := &lease{ctx: context.Background(), width: p.width, granted: make(chan struct{})}
	if task != nil {
		l.ctx, l.claim = task.Context(), task.Claim()
		c := l.claim.Consumer
		name, limits := c.Group()
		l.group, l.limit, l.caller.role = name, limits.JavaScriptWorkers, c.Role()
		if c.Kind() == resource.View {
			l.caller.view, l.urgent = c, l.claim.Class == resource.Live && !c.Busy()
		}
		if c.Shared() {
			l.width = max(1, p.width-1)
		}
		if task.End() {
			defer task.Resume()
		}
	}
	p.mu.Lock()
	l.large = len(p.large) > 0 && p.large[maphash.String(p.seed, f.Source)]
	p.waiting = append(p.waiting, l)
	p.dispatch()
	p.mu.Unlock()
	select {
	case <-l.granted:
	case <-l.ctx.Done():
	}
	if l.ctx.Err() != nil {
		p.release(l)
		return nil, interrupted(l.ctx, f)
	}
	return l, nil
}

// release ends a lease or its wait.
func (p *pool) release(l *lease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	is := func(o *lease) bool { return o == l }
	p.running, p.waiting = slices.DeleteFunc(p.running, is), slices.DeleteFunc(p.waiting, is)
	switch {
	case l.worker == nil:
	case l.large:
		p.idleLarge = l.worker
	default:
		p.idle = append(p.idle, l.worker)
	}
	p.dispatch()
}

// noteMuchMemory records that a function has exceeded usualMemory.
func (p *pool) noteMuchMemory(f *Function) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.large) >= maxLargeFunctions {
		clear(p.large)
	}
	p.large[maphash.String(p.seed, f.Source)] = true
}

// dispatch grants all leases that the limits allow. The caller holds mu.
func (p *pool) dispatch() {
	for {
		next := -1
		for i, l := range p.waiting {
			if p.admits(l) && (next < 0 || l.precedes(p.waiting[next])) {
				next = i
			}
		}
		if next < 0 {
			return
		}
		l := p.waiting[next]
		p.running, p.waiting = append(p.running, l), slices.Delete(p.waiting, next, next+1)
		if l.large {
			l.worker, p.idleLarge = p.idleLarge, nil
		} else {
			l.worker = p.takeIdle(l.urgent)
		}
		close(l.granted)
	}
}

// takeIdle returns an idle worker, or nil. It prefers one with a normal priority for an urgent request, and leaves those to them otherwise. The caller
// holds mu.
func (p *pool) takeIdle(urgent bool) *process {
	at := len(p.idle) - 1
	for i, w := range p.idle {
		if w.lowered.Load() != urgent {
			at = i
		}
	}
	if at < 0 || urgent && p.idle[at].lowered.Load() && len(p.idle)+len(p.running) <= p.width+2 {
		return nil
	}
	w := p.idle[at]
	p.idle = slices.Delete(p.idle, at, at+1)
	return w
}

func (l *lease) precedes(o *lease) bool {
	if l.urgent != o.urgent {
		return l.urgent
	}
	return l.claim.Consumer != nil && o.claim.Consumer != nil && l.claim.Compare(o.claim) < 0
}

func (p *pool) admits(l *lease) bool {
	var ofCaller, ordinary int
	var ofGroup int64
	for _, o := range p.running {
		if o.large && l.large {
			return false
		}
		if o.caller == l.caller {
			ofCaller++
		}
		if o.group == l.group {
			ofGroup++
		}
		if !o.urgent {
			ordinary++
		}
	}
	return len(p.running) < p.width+2 && ofCaller < l.width && (l.urgent || ordinary <= p.width) && (l.limit == 0 || ofGroup < l.limit)
}
