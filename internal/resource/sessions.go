package resource

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
)

// SessionKind is a kind of client activity of which a group can limit the number.
type SessionKind uint8

// The kinds of client activity.
const (
	Statements SessionKind = iota
	Cursors
	Subscriptions
	sessionKinds
)

var sessionNames = [sessionKinds]string{"statements", "cursors", "subscriptions"}

// ReasonGroupLimit is the reason of the error for a limit of a resource group. Clients rely on its value.
const ReasonGroupLimit = "RESOURCE_GROUP_LIMIT"

// Enter counts the consumer against a limit of its group. Unless it fails, the caller must call Leave with the same kind.
func (c *Consumer) Enter(kind SessionKind) error {
	g := c.tenant.Load().group
	if limit := g.limits.Load().Sessions[kind]; g.sessions[kind].Add(1) > limit && limit > 0 {
		c.Leave(kind)
		return fault.SQL(fault.Exhausted, "53400", "resource group %q already has %d %s on this node (max_%[3]s); wait until one ends, or cancel one that SHOW STATEMENTS lists",
			g.name, limit, sessionNames[kind]).WithReason(ReasonGroupLimit).WithRetryAfter(RetryAfter)
	}
	return nil
}

// Leave undoes Enter.
func (c *Consumer) Leave(kind SessionKind) { c.tenant.Load().group.sessions[kind].Add(-1) }

// Slots is a limit of the node that all roles share. A role may take all slots while no other role wants one. It is safe for concurrent use.
type Slots struct {
	Limit int
	// Full returns the error for a consumer that gets no slot or loses its own. holder is empty, or a clause that names the role with the most slots.
	Full func(holder string) error

	used   atomic.Int64
	mu     sync.Mutex
	byRole map[uint64]*list.List // of *Consumer, in order of arrival
}

// Used returns the number of occupied slots.
func (s *Slots) Used() int64 { return s.used.Load() }

// Acquire takes a slot for the consumer of ctx. If all are occupied, it stops the newest consumer of the role with the most slots, provided that this
// role keeps at least as many as the caller's. Work without a consumer neither displaces nor is displaced.
func (s *Slots) Acquire(ctx context.Context) (release func(), err error) {
	c := From(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used.Load() >= int64(s.Limit) {
		if err := s.displace(c); err != nil {
			return nil, err
		}
	}
	s.used.Add(1)
	if c == nil {
		return func() { s.used.Add(-1) }, nil
	}
	if s.byRole == nil {
		s.byRole = map[uint64]*list.List{}
	}
	role := c.Role()
	if s.byRole[role] == nil {
		s.byRole[role] = list.New()
	}
	slot := s.byRole[role].PushBack(c)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.free(role, slot)
	}, nil
}

// displace frees a slot for c, or returns the reason why it cannot. The caller holds mu.
func (s *Slots) displace(c *Consumer) error {
	var most *list.List
	for _, l := range s.byRole {
		if most == nil || l.Len() > most.Len() {
			most = l
		}
	}
	if most == nil {
		return s.Full("")
	}
	victim, holder := most.Back().Value.(*Consumer), ""
	victim.gov.mu.Lock()
	if name := victim.gov.roles[victim.Role()].Name; name != "" {
		holder = fmt.Sprintf(", %d of them for role %q", most.Len(), name)
	}
	victim.gov.mu.Unlock()
	if c == nil {
		return s.Full(holder)
	}
	own := 0
	if l := s.byRole[c.Role()]; l != nil {
		own = l.Len()
	}
	if most.Len() < own+2 {
		return s.Full(holder)
	}
	s.free(victim.Role(), most.Back())
	victim.evict(s.Full(holder))
	return nil
}

// free releases a slot, unless that has been done. The caller holds mu.
func (s *Slots) free(role uint64, slot *list.Element) {
	if slot.Value == nil {
		return
	}
	l := s.byRole[role]
	if l.Remove(slot); l.Len() == 0 {
		delete(s.byRole, role)
	}
	slot.Value = nil
	s.used.Add(-1)
}
