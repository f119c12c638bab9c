package catalogcache

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Queue returns the queue with a name, or nil.
func (c *Snapshot) Queue(name string) *internalv1.QueueDef {
	for _, q := range c.State.Queues {
		if q.Name == name && name != "" {
			return q
		}
	}
	return nil
}

// HasQueue returns an error unless a queue has the name.
func (c *Snapshot) HasQueue(name string) error {
	if c.Queue(name) != nil {
		return nil
	}
	if o := c.ByName[name]; o != nil {
		return fault.SQL(fault.Invalid, "42809", "%q is %s, not a queue; CREATE QUEUE defines a queue on it", name, o.Kind.One())
	}
	return fault.SQL(fault.NotFound, "42P01", "queue %q does not exist; SHOW QUEUES lists the queues", name)
}

// QueueNames returns the names of the queues, without the share groups.
func (c *Snapshot) QueueNames() (names []string) {
	for _, q := range c.State.Queues {
		if q.Name != "" {
			names = append(names, q.Name)
		}
	}
	return names
}

// QueueSource returns the name of the stream, view or table from which a queue gets its jobs.
func (c *Snapshot) QueueSource(q *internalv1.QueueDef) string {
	s := c.Streams[ids.StreamID(q.Stream)]
	if s.ForQueue {
		return c.NameOf(s.ChangelogOf)
	}
	return s.Stream.Name
}
