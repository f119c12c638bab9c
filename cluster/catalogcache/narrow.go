package catalogcache

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/sql/syntax"
)

// NarrowObjects returns the users' streams, tables and materialized views that could use more of the cluster's partitions. Streams come first, then
// tables, then views from the oldest to the newest, so that a view is rebuilt from inputs that are already wide.
func (c *Snapshot) NarrowObjects() []*millracev1.NarrowObject {
	var streams, tables, views []*millracev1.NarrowObject
	isDeadLetters := map[uint64]bool{}
	for _, q := range c.State.Queues {
		isDeadLetters[q.DeadLetters] = true
	}
	for _, d := range c.State.Streams {
		s := d.Stream
		if !isUsersLog(d) || isDeadLetters[s.Id] || c.PartitionsOf(s) >= c.Partitions() {
			continue
		}
		o := narrowObject(syntax.ObjectStream, s.Name, c.PartitionsOf(s), c.Partitions())
		switch {
		case s.Source != nil:
			o.Statement, o.Obstacle = "", "its generated events depend on its partitions; create a new stream"
		case catalog.IsCompactedTopic(d):
			o.Statement, o.Obstacle = "", "it is compacted, and a key's old values would stay in its old partition; to accept that, run "+o.Statement
		}
		streams = append(streams, o)
	}
	for _, v := range c.State.Views {
		width, log := c.ViewWidth(v.Id), c.Streams[ids.StreamID(v.Table)]
		target := c.Partitions() / width * width
		switch {
		case target == width, Hidden(v), v.Alert != nil, log.GetInternal(), log.GetTemporary() != nil:
		case log != nil:
			tables = append(tables, narrowObject(syntax.ObjectTable, v.Name, width, target))
		default:
			views = append(views, narrowObject(syntax.ObjectView, v.Name, width, target))
		}
	}
	return append(append(streams, tables...), views...)
}

// isUsersLog reports whether a definition is that of a stream with records of its own, whose width a user may choose.
func isUsersLog(d *internalv1.StreamDef) bool {
	return !d.Internal && !d.ForQueue && len(d.Stream.PrimaryKey) == 0 && d.Stream.Log == 0 && !IsLane(d)
}

// IsWidenable reports whether a stream can gain partitions without changing what it means.
func IsWidenable(d *internalv1.StreamDef) bool {
	return isUsersLog(d) && d.Stream.Source == nil && !catalog.IsCompactedTopic(d)
}

func narrowObject(kind syntax.ObjectKind, name string, width, target int) *millracev1.NarrowObject {
	return &millracev1.NarrowObject{
		Kind: string(kind), Name: name, Partitions: uint32(width), Target: uint32(target), Statement: syntax.PartitionsStatement(kind, name, target),
	}
}
