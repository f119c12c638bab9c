package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A view's changelog is an unnamed stream. Like a topic's lane, it is moved and dropped together with its owner.

// changesOf returns the index of a view's changelog stream, or -1.
func (a *application) changesOf(view uint64) int {
	return slices.IndexFunc(a.st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Topic.GetLaneOf() == view })
}

func (a *application) keepChanges(c *internalv1.KeepChanges) error {
	v := a.view(c.View)
	if v < 0 || a.st.Views[v].Replaces != 0 || a.st.Views[v].ReplacedBy != 0 || a.st.Views[v].Table != 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "view %d does not exist", c.View)
	}
	at := a.changesOf(c.View)
	switch {
	case c.Drop && at >= 0:
		log := a.st.Streams[at].Stream.Id
		a.st.Queues = slices.DeleteFunc(slices.Clone(a.st.Queues), func(q *internalv1.QueueDef) bool { return q.Stream == log })
		a.st.Streams = slices.Delete(slices.Clone(a.st.Streams), at, at+1)
		a.changed = true
	case !c.Drop && at >= 0:
		a.res.ObjectId = a.st.Streams[at].Stream.Id
	case !c.Drop:
		if len(objects(a.st)) >= a.objectLimit() {
			return fault.New(fault.Exhausted, "the limit of %d streams, tables and views has been reached; drop some first", a.objectLimit())
		}
		id, width := a.st.NextObjectId, uint32(ViewWidth(a.st, a.st.Views[v]))
		a.st.NextObjectId++
		a.res.ObjectId, a.changed = id, true
		a.st.Streams = append(slices.Clip(a.st.Streams), &internalv1.StreamDef{
			CreatedTick: a.cmd.Tick, Configs: map[string]string{"cleanup.policy": "compact"},
			Stream: &millracev1.Stream{
				Id: id, Name: a.st.Views[v].Name, Format: "raw", Columns: []*millracev1.Column{{Name: "value", Type: "bytea"}},
				Topic: &millracev1.Topic{Partitions: width, ClusterPartitions: width, LaneOf: c.View},
			},
		})
	}
	return nil
}

// moveChanges passes a view's changelog to its replacement. The log continues with the difference between the rows of the two views.
func (a *application) moveChanges(from, to uint64) {
	at := a.changesOf(from)
	if at < 0 {
		return
	}
	def := proto.CloneOf(a.st.Streams[at])
	def.Stream.Topic.LaneOf = to
	a.st.Streams = slices.Clone(a.st.Streams)
	a.st.Streams[at] = def
}
