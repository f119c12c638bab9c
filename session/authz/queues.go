package authz

import (
	"cmp"
	"fmt"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

func queueObject(name string) access.Object {
	return access.Object{Class: access.Relation, Name: name, Kind: string(syntax.ObjectQueue)}
}

// mayUseJobs requires privileges on a queue, and returns the role's policies on the queue's source. They are nil if it sees all jobs.
func (pr *Principal) mayUseJobs(c *catalogcache.Snapshot, q *internalv1.QueueDef, want access.Privilege) (*sql.Restriction, error) {
	p, who, on := c.Policy, pr.Current(), queueObject(q.Name)
	refusal := p.Check(who, want, on)
	if refusal == nil || !fault.HasReason(refusal, access.ReasonRowSecurity) {
		return nil, refusal
	}
	source := c.ByName[c.QueueSource(q)]
	if source == nil || !p.RowSecurity(who, source.Name) || p.RowSecurity(who, q.Name) {
		return nil, refusal
	}
	if err := cmp.Or(p.Granted(who, want, on), p.Sources(want, on), p.CheckFilterable(who, access.Select, objectOf(source))); err != nil {
		return nil, err
	}
	return &sql.Restriction{RowSecurity: true, Policies: policiesOf(c, who, source.Name)}, nil
}

// MayReceive requires SELECT and UPDATE on a queue. A role that may only read must not take jobs from the workers. With filtered, the caller must
// apply the role's policies.
func (pr *Principal) MayReceive(c *catalogcache.Snapshot, q *internalv1.QueueDef) (filtered bool, err error) {
	limits, err := pr.mayUseJobs(c, q, access.Select|access.Update)
	return limits.FiltersRows(), err
}

// MayReport requires UPDATE on a queue. No policy applies, because the receipt shows that the job was delivered.
func (pr *Principal) MayReport(c *catalogcache.Snapshot, q *internalv1.QueueDef) error {
	_, err := pr.mayUseJobs(c, q, access.Update)
	return err
}

// MayListJobs returns the policies that queue_jobs must apply. SELECT on a queue reveals only its counts, so the role must also be able to change
// its jobs, or to read its source.
func (pr *Principal) MayListJobs(c *catalogcache.Snapshot, q *internalv1.QueueDef) (*sql.Restriction, error) {
	limits, err := pr.mayUseJobs(c, q, access.Select)
	if err != nil {
		return nil, err
	}
	p, who, on := c.Policy, pr.Current(), queueObject(q.Name)
	if source := c.ByName[c.QueueSource(q)]; p.Granted(who, access.Delete, on) == nil || source != nil && p.Granted(who, access.Select, objectOf(source)) == nil {
		return limits, nil
	}
	if p.Granted(who, access.Update, on) != nil {
		return nil, fault.New(fault.Denied, "permission denied for queue %s: listing its jobs also requires UPDATE or DELETE on it, or SELECT on its source", q.Name)
	}
	return limits, nil
}

// MayChangeJobs requires DELETE for CANCEL, UPDATE for RESCHEDULE, and ownership for REDRIVE. The statement's query needs further privileges.
func (pr *Principal) MayChangeJobs(c *catalogcache.Snapshot, q *internalv1.QueueDef, verb syntax.JobVerb) (err error) {
	switch verb {
	case syntax.CancelJobs:
		_, err = pr.mayUseJobs(c, q, access.Select|access.Delete)
	case syntax.RescheduleJobs:
		_, err = pr.mayUseJobs(c, q, access.Select|access.Update)
	default:
		err = pr.Owns(q.Name)
	}
	return err
}

func (pr *Principal) mayRunReceive(st *syntax.Receive) error {
	c := pr.catalog.Snapshot()
	if c.Queue(st.Queue) == nil {
		return errUnknownObject{}
	}
	_, err := pr.MayReceive(c, c.Queue(st.Queue))
	return err
}

func (pr *Principal) mayRunChangeJobs(st *syntax.ChangeJobs) error {
	c := pr.catalog.Snapshot()
	if c.Queue(st.Queue) == nil {
		return errUnknownObject{}
	}
	return pr.MayChangeJobs(c, c.Queue(st.Queue), st.Verb)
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
