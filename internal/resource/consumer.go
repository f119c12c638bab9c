package resource

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"
)

// Kind is the kind of a consumer. Each kind has its own pool of working memory.
type Kind uint8

// The kinds of consumers.
const (
	View Kind = iota
	Statement
	kinds
)

// Spec describes a consumer.
type Spec struct {
	Kind Kind
	ID   uint64 // of the view or statement; 0 for work that clients cannot list
	Role uint64
	// Protected exempts the consumer from being stopped for memory. It is for tables, whose ticks the log bounds.
	Protected bool
	// Background marks a statement that no client waits for. It works in short bursts beside light work, and its reads cause no further work.
	Background bool
	// OnStop, if not nil, is called when this package stops the consumer. It must not block.
	OnStop func(error)
}

// Consumer is a view or a statement on one node. It is also the context of that work, which ends when the consumer is stopped or closed. It is safe
// for concurrent use.
type Consumer struct {
	context.Context
	spec   Spec
	gov    *Governor
	cancel context.CancelCauseFunc

	tenant  atomic.Pointer[tenant]
	name    atomic.Pointer[string] // of a view
	stopped atomic.Pointer[error]
	listed  atomic.Bool // it is in Governor.notable
	closed  atomic.Bool

	held, peak atomic.Int64 // bytes
	firstHeap  atomic.Int64 // see grewHeap
	cpu        atomic.Int64 // nanoseconds
	debt       debt         // see Busy
	doubtedAt  atomic.Int64 // when the last step ended that counted as a doubtfulStep
	wasBusy    atomic.Int64 // when it last was; 0: never
	catchesUp  atomic.Int64 // until when; see CatchUp
	slowed     slowdown
}

// Start returns a new consumer in its role's group. The caller must call Close.
func (g *Governor) Start(ctx context.Context, spec Spec) *Consumer {
	c := &Consumer{spec: spec, gov: g}
	c.Context, c.cancel = context.WithCancelCause(ctx)
	byRole := *g.byRole.Load()
	c.tenant.Store(cmp.Or(byRole[spec.Role], byRole[0]))
	return c
}

type consumerKey struct{}

// Value implements context.Context.
func (c *Consumer) Value(key any) any {
	if key == (consumerKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// From returns the consumer from which a context derives, or nil.
func From(ctx context.Context) *Consumer {
	c, _ := ctx.Value(consumerKey{}).(*Consumer)
	return c
}

// Assign sets the name, the owner and the group of a view. An empty group means the owner's.
func (c *Consumer) Assign(name string, role uint64, group string) {
	c.name.Store(&name)
	c.gov.mu.Lock()
	defer c.gov.mu.Unlock()
	c.tenant.Store(c.gov.tenantOf(role, group))
}

// Stop ends the consumer's work with an error. The first error stays.
func (c *Consumer) Stop(err error) {
	if c.stopped.CompareAndSwap(nil, &err) {
		c.cancel(err)
	}
}

// evict stops the consumer because a resource has run out.
func (c *Consumer) evict(err error) {
	if c.Stop(err); c.spec.OnStop != nil {
		c.spec.OnStop(err)
	}
}

// Stopped returns the error of Stop, or nil.
func (c *Consumer) Stopped() error {
	if err := c.stopped.Load(); err != nil {
		return *err
	}
	return nil
}

// Explain returns the error of Stop in place of err, which is then only its consequence.
func (c *Consumer) Explain(err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(c.Stopped(), err)
}

// Close ends the context, and removes the consumer from the governor's list. Memory that it still holds must be released by Shrink.
func (c *Consumer) Close() {
	c.cancel(nil)
	if used := c.cpu.Load(); c.spec.Kind == Statement && used > 0 && used < int64(lightStatement) {
		c.noteLight(c.gov.now())
	}
	if c.closed.Store(true); c.listed.Load() {
		c.gov.mu.Lock()
		defer c.gov.mu.Unlock()
		delete(c.gov.notable, c)
	}
}

// list adds the consumer to Governor.notable. Most statements end without it, and so never take the governor's lock.
func (c *Consumer) list() {
	if c.listed.Load() || c.listed.Swap(true) {
		return
	}
	c.gov.mu.Lock()
	defer c.gov.mu.Unlock()
	if !c.closed.Load() {
		c.gov.notable[c] = struct{}{}
	}
}

// Kind returns Spec.Kind.
func (c *Consumer) Kind() Kind { return c.spec.Kind }

// ID returns Spec.ID.
func (c *Consumer) ID() uint64 { return c.spec.ID }

// InBackground reports whether a context derives from a consumer with Spec.Background.
func InBackground(ctx context.Context) bool {
	c := From(ctx)
	return c != nil && c.spec.Background
}

// AddRemoteCPU adds CPU time that another node has spent on the consumer to its Usage.
func (c *Consumer) AddRemoteCPU(d time.Duration) { c.cpu.Add(int64(d)) }

// Role returns the ID of the consumer's role.
func (c *Consumer) Role() uint64 { return c.tenant.Load().role }

// Group returns the name and the limits of the consumer's group.
func (c *Consumer) Group() (string, *Limits) {
	g := c.tenant.Load().group
	return g.name, g.limits.Load()
}

// Usage is what a consumer has used on one node.
type Usage struct {
	CPU          time.Duration // as its meters have measured it, which includes any wait for a processor
	Memory, Peak int64         // working memory in bytes, now and at most
}

// Usage returns the current figures.
func (c *Consumer) Usage() Usage {
	return Usage{CPU: time.Duration(c.cpu.Load()), Memory: c.held.Load(), Peak: c.peak.Load()}
}

// Inherit adds the figures of an earlier consumer that this one replaces.
func (c *Consumer) Inherit(u Usage) {
	c.cpu.Add(int64(u.CPU))
	c.peak.Store(u.Peak)
}

// StatementID returns the ID of a statement as clients see it.
func StatementID(id uint64) string { return strconv.FormatUint(id, 36) }

// describe names the consumer in a message. The caller holds the governor's lock.
func (c *Consumer) describe() string {
	if name := c.name.Load(); name != nil {
		return fmt.Sprintf("view %q", *name)
	}
	text := "a statement"
	if c.spec.ID != 0 {
		text = "statement " + StatementID(c.spec.ID)
	}
	if role := c.gov.roles[c.Role()].Name; role != "" {
		text += fmt.Sprintf(" of role %q", role)
	}
	return text
}
