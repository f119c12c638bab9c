package authz

import (
	"fmt"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

func queueObject(name string) access.Object {
	return access.Object{Class: access.Relation, Name: name, Kind: string(syntax.ObjectQueue)}
}

// MayReceive requires SELECT and UPDATE on a queue. A role that may only read must not take jobs from the workers.
func (pr *Principal) MayReceive(queue string) error {
	return pr.Check(access.Select|access.Update, queueObject(queue))
}

// MayReport requires UPDATE on a queue.
func (pr *Principal) MayReport(queue string) error {
	return pr.Check(access.Update, queueObject(queue))
}

func (pr *Principal) mayRunReceive(st *syntax.Receive) error {
	if pr.catalog.Snapshot().Queue(st.Queue) == nil {
		return errUnknownObject{}
	}
	return pr.MayReceive(st.Queue)
}

// MayTakeOver allows a new or renamed queue to supersede only the share groups of the current role. It returns a warning if it supersedes any.
func (pr *Principal) MayTakeOver(c *catalogcache.Snapshot, queue *internalv1.QueueDef) (warning string, err error) {
	who := pr.Current()
	for _, sub := range catalog.Superseded(c.State, queue) {
		if !c.Policy.IsSuperuser(who) && (sub.ShareOwner == 0 || !c.Policy.Member(who.Role, sub.ShareOwner)) {
			return "", fault.New(fault.Denied, "permission denied for share group %q, which belongs to another role and would work on the queue; choose another name", queue.Name)
		}
		warning = fmt.Sprintf("the members of share group %q now work on the queue; the group's offsets are dropped, and the queue's option start determines "+
			"which existing records are delivered", queue.Name)
	}
	return warning, nil
}

// OwnsSourceOf reports whether the current role owns the relation or the topic that a queue reads. Such a role must be able to find out why records
// do not expire.
func (pr *Principal) OwnsSourceOf(c *catalogcache.Snapshot, q *internalv1.QueueDef) bool {
	stream := c.Streams[ids.StreamID(q.Stream)]
	return stream != nil && (pr.Owns(c.QueueSource(q)) == nil || pr.Owns(c.LogOf(stream.Stream).Name) == nil)
}

// Unusable returns why no role can receive the jobs of a queue, if its owner has lost the privileges on its source.
func Unusable(c *catalogcache.Snapshot, queue string) error {
	return c.Policy.Sources(access.Select, queueObject(queue))
}

// mayDropQueue allows the queue's owner. It also allows the owner of its source if the queue is unusable, because it would suspend retention forever.
func (pr *Principal) mayDropQueue(name string) error {
	c := pr.catalog.Snapshot()
	if q := c.Queue(name); q != nil && Unusable(c, name) != nil && pr.OwnsSourceOf(c, q) {
		return nil
	}
	return pr.Owns(name)
}
