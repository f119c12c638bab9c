package coordinator

import (
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/ring"
)

// simPartitions bounds the growth in a schedule.
const simPartitions = 24

// growOrWiden grows the cluster, sometimes to an invalid count, or widens a stream while the leader is asked for ticks.
func (s *simulation) growOrWiden() {
	st := s.first.state.Load()
	if len(st.Streams) == 0 || s.rng.IntN(3) == 0 {
		o := &observations{members: map[string]memberHealth{}}
		for _, m := range st.Members {
			if s.rng.IntN(4) == 0 {
				o.members[m.Id] = memberHealth{state: stateDown}
			}
		}
		p := newPlanner(DefaultConfig().Moves, ring.AssignGrown)
		grow := p.growth(st, o, uint32(2+2*s.rng.IntN(simPartitions/2)))
		for _, cfg := range grow.Configs {
			if slices.ContainsFunc(cfg.Replicas, o.down) {
				s.violated("growth", "the new partition %v has a replica on a node that is down", cfg)
			}
		}
		if s.rng.IntN(3) == 0 { // the members change while the command is in flight
			s.commit(s.command())
		}
		s.commit(&internalv1.Command{Op: &internalv1.Command_GrowCluster{GrowCluster: grow}})
		return
	}
	stream, l := st.Streams[s.rng.IntN(len(st.Streams))].Stream, s.leader()
	cmd := &internalv1.Command{Tick: uint64(l.last), Op: &internalv1.Command_AlterTopic{AlterTopic: &internalv1.AlterTopic{
		Name: stream.Name, Partitions: uint32(catalog.StreamWidth(st, stream) + 1 + s.rng.IntN(6)),
	}}}
	if catalog.SeparatesTicks(cmd) {
		l.o.holds++
		defer func() { l.o.holds-- }()
	}
	s.tick()
	if uint64(l.last) > cmd.Tick {
		s.violated("one-width", "the stream is wider after tick %d, but tick %d was issued without the command", cmd.Tick, l.last)
	}
	s.commit(cmd)
}

// slot is where a partition of a stream is stored.
type slot struct {
	p    ids.PartitionID
	lane int
}

func slotsOf(st *internalv1.ClusterState, stream *streamv1.Stream) (slots []slot) {
	layout := catalog.Layout(st, stream)
	for i := range layout.Partitions {
		p, lane := layout.Place(i)
		slots = append(slots, slot{p, lane})
	}
	return slots
}

// judgeWidths checks that growth moves nothing, and that only a widening changes a width.
func (s *simulation) judgeWidths(before, after *internalv1.ClusterState, cmd *internalv1.Command) {
	s.t.Helper()
	was, is := len(before.Partitions), len(after.Partitions)
	if was > 0 && (is%was != 0 || is != catalog.CurrentPartitions(after) || catalog.OriginalPartitions(after) != catalog.OriginalPartitions(before)) {
		s.violated("growth", "%d partitions, originally %d, became %d, originally %d", was, catalog.OriginalPartitions(before), is, catalog.OriginalPartitions(after))
	}
	old := map[uint64][]slot{}
	for _, d := range before.Streams {
		old[d.Stream.Id] = slotsOf(before, d.Stream)
	}
	for _, d := range after.Streams {
		had, has := old[d.Stream.Id], slotsOf(after, d.Stream)
		if had != nil && (len(has) < len(had) || !slices.Equal(has[:len(had)], had) || len(has) > len(had) && !catalog.SeparatesTicks(cmd)) {
			s.violated("moved", "the partitions of %q were at %v, and are at %v", d.Stream.Name, had, has)
		}
		for i, at := range has {
			if int(at.p) >= is || at.lane > 0 && !isLane(d) && at.lane > len(d.Stream.Topic.GetLanes()) || slices.Contains(has[:i], at) {
				s.violated("slots", "partition %d of %v has no place of its own among %d partitions", i, d.Stream, is)
			}
		}
	}
	for _, v := range after.Views {
		width := catalog.ViewWidth(after, v)
		if at := slices.IndexFunc(before.Views, func(o *internalv1.ViewDef) bool { return o.Id == v.Id }); at >= 0 && catalog.ViewWidth(before, before.Views[at]) != width {
			s.violated("moved", "view %q has changed its width to %d", v.Name, width)
		}
		for _, d := range after.Streams {
			if d.Stream.Id == v.Table && catalog.StreamWidth(after, d.Stream) != width {
				s.violated("one-width", "the rows of table %q have %d partitions, but its log is %v", v.Name, width, d.Stream.Topic)
			}
		}
	}
}
