package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// A view's changelog is an unnamed stream. Like a topic's lane, it is moved and dropped together with its owner.

// changelogIndex returns the index of a view's changelog stream, or -1.
func changelogIndex(st *internalv1.ClusterState, view uint64) int {
	return slices.IndexFunc(st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Topic.GetLaneOf() == view })
}

// HasTopic reports whether a view has a changelog for Kafka clients.
func HasTopic(st *internalv1.ClusterState, view uint64) bool { return changelogIndex(st, view) >= 0 }

func keepChanges(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.KeepChanges) error {
	v := viewIndex(w.st, c.View)
	if v < 0 || w.st.Views[v].Replaces != 0 || w.st.Views[v].ReplacedBy != 0 || w.st.Views[v].Table != 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "view %d does not exist", c.View)
	}
	at := changelogIndex(w.st, c.View)
	switch {
	case c.Drop && at >= 0:
		log := w.st.Streams[at].Stream.Id
		w.st.Queues = slices.DeleteFunc(slices.Clone(w.st.Queues), func(q *internalv1.QueueDef) bool { return q.Stream == log })
		w.st.Streams = slices.Delete(slices.Clone(w.st.Streams), at, at+1)
		w.changed = true
	case !c.Drop && at >= 0:
		res.ObjectId = w.st.Streams[at].Stream.Id
	case !c.Drop:
		if len(objects(w.st)) >= objectLimit(w.st) {
			return fault.New(fault.Exhausted, "the limit of %d streams, tables and views has been reached; drop some first", objectLimit(w.st))
		}
		id := w.ids.take()
		res.ObjectId, w.changed = id, true
		w.st.Streams = append(slices.Clip(w.st.Streams), &internalv1.StreamDef{
			CreatedTick: cmd.Tick, Configs: map[string]string{"cleanup.policy": "compact"},
			Stream: &streamv1.Stream{
				Id: id, Name: w.st.Views[v].Name, Format: "raw", Columns: []*millracev1.Column{{Name: "value", Type: "bytea"}},
				Topic: changelogTopic(w.st, w.st.Views[v]),
			},
		})
	}
	return nil
}

// moveChanges passes a view's changelog to its replacement. The log continues with the difference between the rows of the two views.
func moveChanges(w *workingState, from, to uint64) {
	at := changelogIndex(w.st, from)
	if at < 0 {
		return
	}
	def := proto.CloneOf(w.st.Streams[at])
	def.Stream.Topic.LaneOf = to
	w.st.Streams = slices.Clone(w.st.Streams)
	w.st.Streams[at] = def
}
