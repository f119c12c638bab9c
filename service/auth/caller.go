package auth

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/access"
)

// ExpiryCheck is how often a long-running call is authorized again while the catalog does not change, because tokens expire.
const ExpiryCheck = 5 * time.Second

// caller is the client of one call or request. If authentication is turned on during the call, the credentials that it sent are verified then.
// Its privileges are checked again whenever the policy changes.
type caller struct {
	gate        *Gate
	credentials Credentials

	mu      sync.Mutex
	who     access.Identity
	allowed map[need]*access.Policy // the policy that last allowed each need
}

// need is a privilege that a call has used.
type need struct {
	want access.Privilege
	on   access.Object
}

// maxNeeds bounds the privileges that are remembered per call, since a stream of appends may name many streams.
const maxNeeds = 1000

type callerKey struct{}

// identity returns the caller's current identity. c.mu is held.
func (c *caller) identity(ctx context.Context) (access.Identity, error) {
	if c.who.How != access.Unasked || c.gate.Applied.Policy().Open() {
		return c.who, nil
	}
	who, err := c.gate.login(ctx, c.credentials)
	if err == nil {
		c.who = who
	}
	return who, err
}

func (c *caller) allow(ctx context.Context, want access.Privilege, on access.Object) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, this := c.gate.Applied.Policy(), need{want, on}
	if c.allowed[this] == p {
		return nil
	}
	who, err := c.identity(ctx)
	if err == nil {
		err = p.Check(who, want, on)
	}
	if err != nil {
		return err
	}
	if c.allowed == nil || len(c.allowed) >= maxNeeds {
		c.allowed = map[need]*access.Policy{}
	}
	c.allowed[this] = p
	return nil
}

// recheck returns an error if the caller may no longer log in, or has lost a privilege that it has used.
func (c *caller) recheck(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.gate.Applied.Policy() // first, or authentication could be turned on after identity has found that no login is needed
	who, err := c.identity(ctx)
	if err != nil {
		return err
	}
	if err := p.Standing(who); err != nil {
		return err
	}
	for is, by := range c.allowed {
		if by == p {
			continue
		}
		if is.want == access.Insert {
			if underPolicies, _ := p.CheckAppend(who, is.on); underPolicies { // each append is then authorized by itself
				delete(c.allowed, is)
				continue
			}
		}
		if err := p.Check(who, is.want, is.on); err != nil {
			return err
		}
		c.allowed[is] = p
	}
	return nil
}

// StillAllowed returns an error if the client of ctx may no longer log in, or has lost a privilege that its call has used.
func (g *Gate) StillAllowed(ctx context.Context) error {
	if c, ok := ctx.Value(callerKey{}).(*caller); ok {
		return c.recheck(ctx)
	}
	return nil
}

// WhileAllowed runs a long call, and returns early with an error once the client of ctx is no longer authorized. The caller must then cancel
// the context of run. The check is concurrent with run, which must therefore call StillAllowed before it sends rows.
func (g *Gate) WhileAllowed(ctx context.Context, run func() error) error {
	c, ok := ctx.Value(callerKey{}).(*caller)
	if !ok {
		return run()
	}
	ended := make(chan error, 1)
	g.Scope.Go(func() { ended <- g.Scope.Guarded(run)() })
	expiry := time.NewTicker(ExpiryCheck)
	defer expiry.Stop()
	for {
		changed := g.Applied.NextState()
		if err := c.recheck(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case err := <-ended:
			return err
		case <-changed:
		case <-expiry.C:
		}
	}
}

// Trusted returns a context with the node's own identity, for work on behalf of a client that has already been authorized.
func Trusted(ctx context.Context) context.Context {
	return access.WithNode(context.WithValue(ctx, callerKey{}, nil))
}
