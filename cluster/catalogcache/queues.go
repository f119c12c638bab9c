package catalogcache

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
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

// QueuesOn returns the queues on any version of a materialized view or table.
func (c *Snapshot) QueuesOn(relation uint64) (out []*internalv1.QueueDef) {
	for _, q := range c.State.Queues {
		if s := c.Streams[ids.StreamID(q.Stream)]; q.Name != "" && s.ForQueue && c.Newest(s.ChangelogOf) == c.Newest(relation) {
			out = append(out, q)
		}
	}
	return out
}

// AddedColumnWarnings names the queues that do not deliver the columns which a materialized view or table gains. The versions may be nil.
func (c *Snapshot) AddedColumnWarnings(was, is *sql.Object) (out []string) {
	if was == nil || is == nil {
		return nil
	}
	var added []string
	for i, f := range is.Columns {
		if was.Columns.Index(f.Name) < 0 && !is.Hides(i) && len(is.Columns) > len(was.Columns) { // otherwise it was renamed
			added = append(added, fmt.Sprintf("%q", f.Name))
		}
	}
	if added == nil {
		return nil
	}
	for _, q := range c.QueuesOn(was.ID) {
		out = append(out, fmt.Sprintf("queue %q keeps its columns, and does not deliver %s; a new queue has all columns, and skips the existing rows with start = 'now'",
			q.Name, strings.Join(added, ", ")))
	}
	return out
}
