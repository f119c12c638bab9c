package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

const kindQueue = internalv1.ObjectKind_OBJECT_KIND_QUEUE

// maxQueues bounds the queues and the subscriptions of share groups together.
const maxQueues = 2000

// QueueByID returns a queue or a share group's subscription, or nil.
func QueueByID(st *internalv1.ClusterState, id uint64) *internalv1.QueueDef {
	if at := indexByID(st.GetQueues(), id, (*internalv1.QueueDef).GetId); at >= 0 {
		return st.Queues[at]
	}
	return nil
}

// createQueue creates a queue with its dead-letter stream and, for a view or table, its change stream.
func createQueue(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateQueue) error {
	if c.Def == nil || c.DeadLetters.GetStream() == nil {
		return fault.New(fault.Invalid, "the queue has no definition")
	}
	displaceBuiltInAlert(w, cmd, res, c.Def.Name)
	id, done, err := newObject(w, cmd, res, kindQueue, c.Def.Name, proto.Size(c.Def), c.IfNotExists)
	if done {
		return err
	}
	def := proto.CloneOf(c.Def)
	if c.Changes != nil {
		if err := createStream(w, cmd, res, &internalv1.CreateStream{Def: c.Changes}); err != nil {
			return err
		}
		def.Stream = res.ObjectId
	}
	if err := createStream(w, cmd, res, &internalv1.CreateStream{Def: c.DeadLetters}); err != nil {
		return err
	}
	def.Id, def.DeadLetters = id, res.ObjectId
	withholdExposing(w.st, w.privileges, cmd, def.Name, def.Stream)
	withholdExposing(w.st, w.privileges, cmd, c.DeadLetters.Stream.Name, def.Stream)
	if err := checkReads(w.st, kindQueue, def.Name, nil, depgraph.InputsOf(def)); err != nil {
		return err
	}
	if err := addQueue(w, cmd, res, def); err != nil {
		return err
	}
	if column := def.Options.GetDeliverAt(); column != "" && columnType(w.st.Streams[streamIndex(w.st, def.Stream)].Stream, column) == "" {
		return fault.SQL(fault.NotFound, "42703", "column %q was dropped concurrently", column)
	}
	return nil
}

func addQueue(w *workingState, cmd header, res *internalv1.CommandResult, def *internalv1.QueueDef) error {
	switch {
	case streamIndex(w.st, def.Stream) < 0:
		return fault.SQL(fault.NotFound, sqlUndefined, "the stream of the queue was dropped concurrently")
	case len(w.st.Queues) >= maxQueues:
		return fault.New(fault.Exhausted, "the limit of %d queues and share group subscriptions has been reached; drop some first", maxQueues)
	}
	if w.st.QueueStateLog == 0 {
		if err := createStream(w, cmd, res, &internalv1.CreateStream{Def: internaltable.CreateRaw(internaltable.QueueState, 0).GetCreateStream().Def}); err != nil {
			return err
		}
		w.privileges.disown(access.Relation, internaltable.QueueState)
		w.st.QueueStateLog = res.ObjectId
		widenQueueState(w)
	}
	def.CreatedTick = cmd.Tick
	w.st.Queues = append(slices.Clip(w.st.Queues), def)
	res.ObjectId, w.changed = def.Id, true
	return nil
}

// widenQueueState gives the state log all partitions of the cluster, because the state of a job is stored beside its record.
func widenQueueState(w *workingState) {
	if log := StreamByID(w.st, w.st.QueueStateLog); log != nil {
		def := editStream(log)
		def.Stream.Topic = DirectTopic(w.st, int(w.st.PartitionCount))
		setStream(w, streamIndex(w.st, def.Stream.Id), def)
	}
}

// editQueue returns a definition that the caller may modify. The queue must exist.
func editQueue(w *workingState, id uint64) *internalv1.QueueDef {
	return listOf(w, &w.st.Queues).edit(indexByID(w.st.Queues, id, (*internalv1.QueueDef).GetId))
}

func alterQueue(w *workingState, res *internalv1.CommandResult, c *internalv1.AlterQueue) error {
	o, err := objectToAlter(w.st, res, c.Name, kindQueue, c.IfExists)
	if err != nil || o.id == 0 {
		return err
	}
	def := editQueue(w, o.id)
	proto.Merge(def, &internalv1.QueueDef{Options: c.Options})
	def.RedriveTick = max(def.RedriveTick, c.RedriveTick)
	if c.Paused != nil {
		def.Paused = *c.Paused
	}
	res.ObjectId = o.id
	return nil
}

// changeShareGroup adds, resets and removes the subscriptions of a Kafka share group.
func changeShareGroup(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.ChangeShareGroup) error {
	if c.Name == "" {
		return fault.New(fault.Invalid, "the share group has no name")
	}
	find := func(stream uint64) int {
		return slices.IndexFunc(w.st.Queues, func(q *internalv1.QueueDef) bool { return q.ShareGroup == c.Name && q.Stream == stream })
	}
	for _, stream := range c.Unsubscribe {
		if at := find(stream); at >= 0 {
			w.st.Queues, w.changed = slices.Delete(slices.Clone(w.st.Queues), at, at+1), true
		}
	}
	for _, s := range c.Subscribe {
		if find(s.Stream) < 0 {
			def := &internalv1.QueueDef{Id: w.ids.take(), ShareGroup: c.Name, Stream: s.Stream, StartNow: s.StartNow, StartTimeMs: s.StartTimeMs, FormerQueue: s.FormerQueue}
			if err := addQueue(w, cmd, res, def); err != nil {
				return err
			}
		}
		def := editQueue(w, w.st.Queues[find(s.Stream)].Id)
		def.ShareOwner = s.ShareOwner
		for p, reset := range s.Resets {
			if def.Resets == nil {
				def.Resets = map[uint32]*internalv1.QueueReset{}
			}
			def.Resets[p] = &internalv1.QueueReset{Offset: reset.Offset, Index: cmd.Index}
		}
	}
	return nil
}

// Superseded returns the subscriptions whose share group works on a queue instead, because the queue has its name and reads its topic.
func Superseded(st *internalv1.ClusterState, queue *internalv1.QueueDef) (out []*internalv1.QueueDef) {
	stream := StreamByID(st, queue.Stream)
	if queue.Name == "" || stream == nil || stream.ForQueue {
		return nil
	}
	for _, sub := range st.Queues {
		if sub.ShareGroup == queue.Name && (sub.Stream == cmp.Or(stream.Stream.Log, queue.Stream) || sub.Stream == queue.DeadLetters) {
			out = append(out, sub)
		}
	}
	return out
}

// dropSuperseded removes the subscriptions that a command or an upgrade has superseded. Their backlog would grow forever.
func dropSuperseded(w *workingState, cmd header, before *internalv1.ClusterState) {
	if !cmd.has(supersededSubscriptionsAreDropped) || stateHas(before, supersededSubscriptionsAreDropped) && slices.Equal(before.Queues, w.st.Queues) {
		return
	}
	groups, drop := map[string]bool{}, dropSet{}
	for _, q := range w.st.Queues {
		groups[q.ShareGroup] = true
	}
	for _, q := range w.st.Queues {
		if groups[q.Name] {
			for _, sub := range Superseded(w.st, q) {
				drop[sub.Id] = true
			}
		}
	}
	if len(drop) > 0 {
		w.st.Queues = except(w.st.Queues, drop)
	}
}

// queueStreams returns the streams that were created with a queue.
func queueStreams(st *internalv1.ClusterState, q *internalv1.QueueDef) (out []*internalv1.StreamDef) {
	if q.DeadLetters == 0 {
		return nil
	}
	if s := st.Streams[streamIndex(st, q.Stream)]; s.ForQueue {
		out = append(out, s)
	}
	return append(out, st.Streams[streamIndex(st, q.DeadLetters)])
}

// addQueueStreams adds the own streams of the dropped queues, and reports whether any was missing.
func addQueueStreams(st *internalv1.ClusterState, drop dropSet) bool {
	had := len(drop)
	for _, q := range st.Queues {
		if drop[q.Id] {
			for _, s := range queueStreams(st, q) {
				drop[s.Stream.Id] = true
			}
		}
	}
	return len(drop) > had
}

// checkDeliveryTimes rejects a change of a stream's columns that could change when a queue's jobs are due, or that affects its dead letters.
func checkDeliveryTimes(st *internalv1.ClusterState, old, next *streamv1.Stream, changes []*internalv1.ColumnChange) error {
	for _, q := range st.Queues {
		column := q.Options.GetDeliverAt()
		removes := func(c *internalv1.ColumnChange) bool {
			return c.Column == column && (c.GetDrop() || c.GetRename() != "")
		}
		switch {
		case q.DeadLetters == old.Id && len(changes) > 0:
			return fault.SQL(fault.Conflict, sqlDependents, "cannot alter the columns of %q, because it is the dead-letter stream of queue %q", old.Name, q.Name)
		case q.Stream != old.Id || column == "":
		case old.Log != 0, slices.ContainsFunc(changes, removes), columnType(old, column) != columnType(next, column): // a stream over a topic would decode old records differently
			return fault.SQL(fault.Conflict, sqlDependents, "cannot alter %q, because queue %q reads its delivery times from column %q; drop the queue first",
				old.Name, q.Name, column).WithReason(ReasonDependents)
		}
	}
	return nil
}

// columnType returns the type of a column, or "" if the stream lacks it.
func columnType(s *streamv1.Stream, name string) string {
	for _, c := range s.Columns {
		if c.Name == name {
			return c.Type
		}
	}
	return ""
}
