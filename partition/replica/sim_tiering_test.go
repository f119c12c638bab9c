package replica

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/mistakes"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// tieredSeeds is the first seed whose schedule has an archive.
const tieredSeeds = 1 << 32

// simTiering is the archive of a simulation. Uploads, evictions, retention and the collector act in separate steps, as their goroutines do.
type simTiering struct {
	s       *sim
	rng     *rand.Rand
	objects map[string]bool
	jobs    []simTieringJob
	expired map[ids.StreamID]ids.Offset // the highest start that any primary's retention has chosen
	uploads int
	deposed map[ids.StreamID]LogState // what a primary that was cut off early in the schedule would still believe
}

// simTieringJob is the second step of a job, which acts on what the first step has seen.
type simTieringJob struct {
	n      *simNode
	r      *Replica
	object string // that it has uploaded
	finish func()
	slow   bool // it takes so long that primaries change meanwhile
}

func newSimTiering(s *sim, seed uint64, st *internalv1.ClusterState) *simTiering {
	st.ClusterId, st.Archive = "c", &internalv1.ArchiveDef{Url: "/archive"}
	return &simTiering{s: s, rng: rand.New(rand.NewPCG(seed, 9)), objects: map[string]bool{}, expired: map[ids.StreamID]ids.Offset{},
		deposed: map[ids.StreamID]LogState{}}
}

func (t *simTiering) step() {
	if t == nil {
		return
	}
	n, stream := t.s.nodes[t.rng.IntN(len(t.s.nodes))], ids.StreamID(t.rng.IntN(2)+1)
	if !n.up || n.r == nil || n.r.log.streams[stream] == nil {
		return
	}
	l := n.r.Log(stream)
	if _, ok := t.deposed[stream]; !ok && l.Established {
		t.deposed[stream] = l
	}
	switch x := t.rng.IntN(100); {
	case x < 30:
		t.upload(n, l)
	case x < 60:
		t.finishJob()
	case x < 85:
		t.evict(n, l)
	case x < 90 && l.Primary && l.Stable > l.Start:
		t.retain(n, stream, l.Start+1+ids.Offset(t.rng.IntN(int(l.Stable-l.Start))))
	default:
		t.collect(n)
	}
}

// batches returns the committed batches of a log that end above an offset, in order.
func (t *simTiering) batches(stream ids.StreamID, from ids.Offset) (out []logformat.Header) {
	for lsn := logformat.LSN(1); lsn <= t.s.top; lsn++ {
		if h := t.s.committed[lsn]; h.Stream == stream && h.End() > from {
			out = append(out, h)
		}
	}
	return out
}

// placeOf returns the place of the committed batch that holds an offset, as a replica would find it.
func (t *simTiering) placeOf(r *Replica, stream ids.StreamID, o ids.Offset) logformat.Position {
	st := r.log.streams[stream]
	if st == nil {
		return logformat.Position{}
	}
	if o >= st.committed {
		return logformat.Position{Base: st.committed, Bytes: st.committedBytes}
	}
	h := t.batches(stream, o)[0]
	return logformat.Position{Base: h.Base, Bytes: h.StreamBytes, LSN: h.LSN}
}

func (t *simTiering) upload(n *simNode, l LogState) {
	from := max(l.Local, l.Archived)
	if !l.Established || from >= l.Stable || len(t.jobs) > 12 {
		return
	}
	n.r.Retention().DateStarts(1) // as Host.Current does
	n.drain()
	w, slow := logformat.NewSegmentWriter(0), t.rng.IntN(4) == 0
	for _, h := range t.batches(l.Stream, from) {
		stored, ok := n.disk[string(storage.LogKey(0, h.Stream, h.Base))]
		if h.End() > l.Stable || w.Bytes > 0 && !slow && t.rng.IntN(2) == 0 {
			break
		}
		if !ok {
			t.s.violated("archived", "%s lacks offset %d of stream %d, which it has not uploaded", n.id, h.Base, h.Stream)
		}
		if err := w.Add(&h, stored); err != nil {
			t.s.fatalf("%v", err)
		}
	}
	if w.Bytes == 0 {
		return
	}
	t.uploads++
	d := &internalv1.Segment{Blocks: w.Blocks}
	d.Blocks[0].Size, d.Blocks[0].RawSize = 1, 1 // compression would dominate the simulation's time
	d.Name = logformat.SegmentName{Cluster: "c", Partition: 0, Stream: l.Stream, Base: ids.Offset(d.Blocks[0].Base), End: w.End, Term: l.Term, Nonce: fmt.Sprintf("%08d", t.uploads)}.String()
	t.objects[d.Name] = true
	t.jobs = append(t.jobs, simTieringJob{n, n.r, d.Name, func() {
		err := n.r.AppendSegment(t.s.now, int64(t.s.tick), l.Term, l.Stream, d, func(AppendResult, error) {})
		t.s.trace("%s names %s: %v", n.id, d.Name, err)
		if err == nil && n.r.log.hard.Term != l.Term { // a primary in between may have deleted the object
			t.s.violated("fenced", "%s names %s in term %v", n.id, d.Name, n.r.log.hard.Term)
		}
	}, slow})
}

func (t *simTiering) finishJob() {
	if len(t.jobs) == 0 {
		return
	}
	i := t.rng.IntN(len(t.jobs))
	j := t.jobs[i]
	if j.slow && j.n.r == j.r && (t.objects[j.object] || j.r.member.role != RolePrimary) && t.rng.IntN(100) > 0 {
		return
	}
	t.jobs = slices.Delete(t.jobs, i, i+1)
	if j.n.up && j.n.r == j.r {
		j.finish()
		j.n.drain()
	}
}

// evict tries any local batch as the new local start, on any replica, and leaves it to the replica to refuse.
func (t *simTiering) evict(n *simNode, l LogState) {
	if l.Local >= l.Committed || n.r.Readable() != nil || !l.Primary && t.rng.IntN(4) > 0 {
		return
	}
	at := t.placeOf(n.r, l.Stream, l.Local+1+ids.Offset(t.rng.IntN(int(l.Committed-l.Local))))
	if n.r.Retention().Evict(l.Stream, at) {
		t.s.trace("%s evicts stream %d up to %d", n.id, l.Stream, at.Base)
		n.r.Retention().TrimIndex()
		n.drain()
	}
}

// retain finds a new start of a log, and applies it in a later step.
func (t *simTiering) retain(n *simNode, stream ids.StreamID, start ids.Offset) {
	r := n.r
	l := r.Log(stream)
	to := TrimPoint{start, t.placeOf(r, stream, start), t.placeOf(r, logformat.SegmentLogOf(stream), start), l.Local, l.Archived}
	finish := func() {
		if r.member.role == RolePrimary && r.Retention().TrimLog(stream, to, 1) {
			t.s.trace("%s trims stream %d to %d", n.id, stream, start)
			t.expired[stream] = max(t.expired[stream], start)
			if r.LogStart(stream) < start {
				t.s.violated("retention", "%s starts stream %d at %d after a trim to %d", n.id, stream, r.LogStart(stream), start)
			}
			r.Retention().TrimIndex()
		}
	}
	if t.s.healing {
		finish()
		n.drain()
		return
	}
	t.jobs = append(t.jobs, simTieringJob{n, r, "", finish, false})
}

// segmentOn returns the entry of a node's segment log that covers an offset.
func (t *simTiering) segmentOn(n *simNode, stream ids.StreamID, o ids.Offset) *logformat.Segment {
	for base := o + 1; base > 0; base-- {
		if stored, ok := n.disk[string(storage.LogKey(0, logformat.SegmentLogOf(stream), base-1))]; ok {
			var h logformat.Header
			err := h.Decode(stored)
			var g *logformat.Segment
			if err == nil {
				g, err = logformat.DecodeSegment(&h, stored[logformat.HeaderLen:])
			}
			if err != nil {
				t.s.violated("own-check", "%s: %v", n.id, err)
			}
			if g.End <= o {
				return nil
			}
			return g
		}
	}
	return nil
}

// collect deletes what a node considers unneeded, without any grace period.
func (t *simTiering) collect(n *simNode) {
	for _, object := range slices.Sorted(maps.Keys(t.objects)) {
		name, _ := logformat.ParseSegmentName(object)
		l := n.r.Log(name.Stream)
		uploading := slices.ContainsFunc(t.jobs, func(j simTieringJob) bool { return j.r == n.r && j.object == object })
		old, ok := t.deposed[name.Stream]
		if l.Established && !uploading && l.UseOf(name, t.segmentOn(n, name.Stream, name.End-1)) != SegmentNeeded ||
			ok && old.Term.Less(name.Term) && old.UseOf(name, nil) != SegmentNeeded {
			t.s.trace("%s deletes %s", n.id, object)
			delete(t.objects, object)
		}
	}
}

// check verifies that every in-sync replica can read every offset that retention has not removed.
func (t *simTiering) check() {
	if t == nil {
		return
	}
	for _, id := range t.s.last().Partitions[0].InSync {
		n := t.s.node(ids.NodeID(id))
		if !n.up || n.r == nil {
			continue
		}
		for stream := ids.StreamID(1); stream <= 2; stream++ {
			if n.r.log.streams[stream] != nil {
				t.checkLog(n, stream)
			}
		}
	}
}

func (t *simTiering) checkLog(n *simNode, stream ids.StreamID) {
	start, expired := n.r.LogStart(stream), t.expired[stream]
	if start > expired {
		t.s.violated("archived", "%s starts stream %d at %d, but retention has only reached %d", n.id, stream, start, expired)
	}
	for o := start; o < n.r.log.streams[stream].start; o++ {
		g := t.segmentOn(n, stream, o)
		if g != nil && g.Name == "" {
			t.s.violated("archived", "%s has a hole at offset %d of stream %d, which starts at %d", n.id, o, stream, start)
		}
		if o >= expired && (g == nil || !t.objects[g.Name]) {
			t.s.violated("archived", "%s has evicted offset %d of stream %d, which the archive lacks", n.id, o, stream)
		}
		if g != nil && o >= expired {
			o = g.End - 1
		}
	}
}

// final verifies that the collector leaves only what is named.
func (t *simTiering) final() {
	if t == nil {
		return
	}
	t.jobs = nil
	n := t.s.node(ids.NodeID(t.s.last().Partitions[0].Primary))
	t.collect(n)
	t.check()
	for object := range t.objects {
		name, _ := logformat.ParseSegmentName(object)
		if g := t.segmentOn(n, name.Stream, name.End-1); g == nil || g.Name != object {
			t.s.violated("collected", "%s is neither named nor deleted", object)
		}
	}
}

// tieringFaults are part of TestDeliberateFaults.
var tieringFaults = []mistakes.Mistake{
	{Name: "evicted before the segment is committed", Seed: tieredSeeds, Edits: mistakes.In(
		"segmentlog.go", "at.Base > segments.committed ||",
		`at.Base > segments.committed && !(mistake("evicted before the segment is committed") && at.Base <= segments.next) ||`,
	), Caught: []string{"archived"}},
	{Name: "a segment named in a later term", Seed: tieredSeeds, Edits: mistakes.In(
		"segmentlog.go", "r.log.hard.Term != t ||", `r.log.hard.Term != t && !mistake("a segment named in a later term") ||`,
	), Caught: []string{"fenced"}},
	{Name: "the local start taken for the start", Seed: tieredSeeds, Edits: mistakes.In(
		"segmentlog.go", "	if ok {\n		return from", `	if ok && !mistake("the local start taken for the start") {`+"\n		return from",
	), Caught: []string{"archived"}},
	{Name: "only committed segments count after a restart", Seed: tieredSeeds, Edits: mistakes.In(
		"segmentlog.go", "from < segments.next\n",
		`from < segments.next && !(mistake("only committed segments count after a restart") && from >= segments.committed)`+"\n",
	), Caught: []string{"archived"}},
	{Name: "the floor of a segment log ignored", Seed: tieredSeeds, Edits: mistakes.In(
		"../logformat/segmentlog.go", "	if !IsSegmentLog(h.Stream) {", `	if !IsSegmentLog(h.Stream) || mistake("the floor of a segment log ignored") {`,
	), Caught: []string{"archived"}},
	{Name: "trimmed while a segment is being named", Seed: tieredSeeds, Edits: mistakes.In(
		"segmentlog.go", "segments.next != to.Archived {", `segments.next != to.Archived && !mistake("trimmed while a segment is being named") {`,
	), Caught: []string{"retention"}},
	{Name: "a truncated segment log keeps its offset", Seed: tieredSeeds, Edits: mistakes.In(
		"segmentlog.go", "|| e.StreamBytes > 0 {", `|| e.StreamBytes > 0 || mistake("a truncated segment log keeps its offset") {`,
	), Caught: []string{"contents", "own-check", "archived"}},
	{Name: "a deposed primary collects its successor's segments", Seed: tieredSeeds, Edits: mistakes.In(
		"segmentlog.go", "l.Term.Less(n.Term),", `l.Term.Less(n.Term) && !mistake("a deposed primary collects its successor's segments"),`,
	), Caught: []string{"archived"}},
	{Name: "collected while its entry is uncommitted", Seed: tieredSeeds, Edits: mistakes.In(
		"segmentlog.go", " l.SegmentPending,", ` l.SegmentPending && !mistake("collected while its entry is uncommitted"),`,
	), Caught: []string{"archived"}},
}
