package shipping

import (
	"bytes"
	"context"
	"sort"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// session is what a link does on one stream. Only its run uses it.
type session struct {
	link   *link
	s      *Shipper
	stream internalv1.Shipping_ShipClient

	outs    map[Key]*outShard
	byID    map[uint64]*outShard
	lastID  uint64
	todo    []*outShard // with something to send, in turn
	later   []*outShard // the same, in their view's backfill: when there is nothing else
	copying *outShard   // one at a time
	copies  []*outShard // that wait for a copy
	unacked int64       // bytes
	noticed time.Time
	every   time.Duration              // between notices, when making them takes long
	ends    map[ids.PartitionID]uint64 // of logs, as of the last notice
	calm    int                        // notices in a row that had nothing new but ticks
}

// mostCalm bounds how much longer the time between notices becomes while they have nothing new but ticks: twice as long
// with each. Whoever takes over has less to look through then, not more.
const mostCalm = 2

// Phases of an outShard.
const (
	outIdle    = iota // nothing to ship yet, or refused for now
	outOpen           // the replica was asked what it has
	outFollows        // batch after batch
	outWaits          // for a copy
	outCopies
)

// outShard is a shard on its way to a replica.
type outShard struct {
	key   Key
	shard *shard
	epoch ids.Epoch
	id    uint64
	phase int
	there Mark   // what the replica has once it has taken all that was sent
	begun bool   // something was sent on this stream
	next  uint64 // number of the next batch
	asked bool   // in todo

	partial bool // counted in shard.partial

	notBefore time.Time
	pause     time.Duration // before the next copy
	refusals  int
}

// run sends until the stream breaks.
func (o *session) run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	turn := o.s.deps.Chores.Every(o.s.cfg.NoticeInterval << mostCalm)
	defer turn.Stop()
	for ours := false; ; {
		now := time.Now()
		if err := o.attend(now); err != nil {
			return err
		}
		wait := o.noticeDue().Sub(now)
		if ours || wait <= 0 { // before batches, of which there may always be another one
			if err := o.notice(now); err != nil {
				return err
			}
			ours = false
			continue
		}
		if pause := o.s.pause(now); pause > 0 {
			wait = min(wait, pause)
		} else {
			sent, err := o.sendNext(now)
			if err != nil {
				return err
			}
			if sent {
				continue
			}
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-o.link.wake:
		case <-timer.C:
		case <-turn.C:
			ours = o.calm >= mostCalm && time.Since(o.noticed) >= o.every
		}
	}
}

// attend takes what was asked for and answered meanwhile.
func (o *session) attend(now time.Time) error {
	l := o.link
	l.mu.Lock()
	var wanted map[Key]wantedShard
	if l.renewed {
		wanted, l.renewed = l.wanted, false
	}
	inbox, news, recopy := l.inbox, l.news, l.recopy
	l.inbox, l.news, l.recopy = nil, nil, nil
	l.mu.Unlock()
	if wanted != nil {
		o.renew(wanted)
	}
	if wanted != nil || len(news) > 0 || len(inbox) > 0 {
		o.calm = 0
	}
	for k := range news {
		if out := o.outs[k]; out != nil {
			o.ask(out)
		}
	}
	for k := range recopy {
		if out := o.outs[k]; out != nil && out.phase == outFollows {
			o.lost(out, now)
		}
	}
	for _, resp := range inbox {
		o.answered(resp, now)
	}
	return nil
}

// renew takes a new list of shards. One in another epoch is opened anew.
func (o *session) renew(wanted map[Key]wantedShard) {
	for k, out := range o.outs {
		if w, ok := wanted[k]; !ok || w.shard != out.shard || w.epoch != out.epoch {
			o.forget(out)
			delete(o.outs, k)
		}
	}
	for k, w := range wanted {
		if o.outs[k] == nil {
			o.outs[k] = &outShard{key: k, shard: w.shard, epoch: w.epoch}
			o.ask(o.outs[k])
		}
	}
}

// forget closes a shard on this stream. It may be opened again.
func (o *session) forget(out *outShard) {
	delete(o.byID, out.id)
	if o.copying == out {
		o.copying = nil
	}
	out.phase, out.id = outIdle, 0
	out.endCopy()
	o.follows(out)
}

// ask puts a shard among those that may have something to send.
func (o *session) ask(out *outShard) {
	if !out.asked {
		out.asked = true
		if out.shard.writer.target.Background() {
			o.later = append(o.later, out)
		} else {
			o.todo = append(o.todo, out)
		}
	}
}

// follows publishes whether the replica follows the shard.
func (o *session) follows(out *outShard) {
	o.link.note(out.key, func(r *shipped) { r.follows = out.phase == outFollows })
}

// sendNext sends one piece, or the question what the replica has; false when there is nothing to send now.
func (o *session) sendNext(now time.Time) (bool, error) {
	for o.mayStep() {
		next := &o.todo
		if len(o.todo) == 0 {
			next = &o.later
		}
		out := (*next)[0]
		(*next)[0] = nil
		*next = (*next)[1:]
		out.asked = false
		if o.outs[out.key] != out {
			continue
		}
		sent, err := o.step(out, now)
		if err != nil || sent {
			return sent, err
		}
	}
	o.beginCopy(now)
	return o.mayStep(), nil
}

// mayStep tells whether some shard may have something to send, and there is room for it on the way.
func (o *session) mayStep() bool {
	return len(o.todo)+len(o.later) > 0 && o.unacked < o.s.cfg.WindowBytes
}

// step does what is next for a shard.
func (o *session) step(out *outShard, now time.Time) (sent bool, err error) {
	switch out.phase {
	case outIdle:
		return o.open(out, now)
	case outFollows, outCopies:
	default:
		return false, nil
	}
	l := out.shard
	l.mu.Lock()
	if out.phase == outCopies && out.there.cursor == nil {
		out.next = l.next() // the first chunk is as of the last commit
	}
	for {
		if l.closed {
			l.mu.Unlock()
			return false, nil
		}
		if out.next < l.first {
			l.mu.Unlock()
			o.lost(out, now)
			return false, nil
		}
		if out.next >= l.next() {
			break
		}
		b := l.ring[out.next-l.first]
		if !out.begun && out.there.Live() && b.to.Tick <= out.there.Tick {
			out.next++ // another primary had brought the replica further
			continue
		}
		l.mu.Unlock()
		if !b.fits(out.there) || len(b.changes) > o.s.cfg.BatchBytes { // a copy comes in chunks
			o.lost(out, now)
			return false, nil
		}
		out.next++
		o.ask(out)
		return true, o.send(out, b.from, b.to, &internalv1.ShipPiece{}, b.changes)
	}
	if out.phase == outFollows {
		l.mu.Unlock()
		return false, nil
	}
	head, snap := l.head, o.s.deps.Store.Snapshot()
	l.mu.Unlock()
	o.ask(out)
	return true, o.copyChunk(out, head, snap)
}

// open asks what the replica has of a shard.
func (o *session) open(out *outShard, now time.Time) (bool, error) {
	out.shard.mu.Lock()
	ready := out.shard.head.Tick > 0
	out.shard.mu.Unlock()
	if !ready || now.Before(out.notBefore) || out.shard.tooLarge.Load() {
		return false, nil // the first flush, or the next notice, asks again
	}
	o.lastID++
	out.id, out.phase, out.begun = o.lastID, outOpen, false
	o.byID[out.id] = out
	o.link.note(out.key, func(r *shipped) { r.synced, r.copiedAt, r.outpaced = 0, 0, false })
	return true, o.stream.Send(&internalv1.ShipRequest{Open: []*internalv1.ShipOpen{{
		Lane: out.id, View: uint64(out.key.View), Partition: uint32(out.key.Partition), Stage: uint32(out.key.Stage), Epoch: uint64(out.epoch),
	}}})
}

// answered takes a response.
func (o *session) answered(resp *internalv1.ShipResponse, now time.Time) {
	for _, b := range resp.Bases {
		if out := o.byID[b.Lane]; out != nil && out.phase == outOpen {
			o.begin(out, markOf(b.Mark), now)
		}
	}
	durable := false
	for _, d := range resp.Done {
		o.unacked -= int64(d.Bytes)
		out := o.byID[d.Lane]
		if out == nil {
			continue
		}
		if out.partial && out.phase == outFollows && d.Tick > 0 {
			out.endCopy()
		}
		o.link.note(out.key, func(r *shipped) {
			r.tick, r.synced = max(r.tick, ids.Tick(d.Tick)), max(r.synced, ids.Tick(d.Durable))
			// What it had when it was asked doesn't count: only ticks that it has from this primary do.
			if t := ids.Tick(d.Durable); r.asked && t > max(r.durable, r.base) {
				r.durable, r.advanced, r.hopeless = t, now, false
				durable = true
			}
		})
	}
	if durable {
		o.s.deps.Node.ReplicaDurable()
	}
	for _, x := range resp.Refused {
		out := o.byID[x.Lane]
		if out == nil {
			continue
		}
		o.s.deps.Logger.Debug("a replica temporarily rejected a view's state", "node", o.link.node, "view", out.key.View,
			"partition", out.key.Partition, "reason", x.Reason)
		o.forget(out)
		out.refusals++
		out.notBefore = now.Add(o.s.deps.Backoff.Delay(out.refusals + 1))
	}
}

// begin decides how a shard goes on from what the replica has.
func (o *session) begin(out *outShard, m Mark, now time.Time) {
	out.there, out.refusals = m, 0
	o.link.note(out.key, func(r *shipped) {
		if !r.asked {
			r.asked, r.base = true, m.Tick
		}
	})
	l := out.shard
	l.mu.Lock()
	i := sort.Search(len(l.ring), func(i int) bool { return l.ring[i].to.Tick > m.Tick })
	out.next = l.first + uint64(i)
	// The first batch that ends behind the replica's tick must not begin behind it; where there is none, the replica has all.
	fits := m.Tick > 0 && m.Created == l.head.Created && (i < len(l.ring) && l.ring[i].fits(m) ||
		i == len(l.ring) && m.continues(l.head))
	l.mu.Unlock()
	switch {
	case !fits:
		o.lost(out, now)
		return
	case m.Copying:
		if o.copying != nil {
			o.lost(out, now)
			return
		}
		out.startCopy(false)
		out.phase, o.copying = outCopies, out
	default:
		out.phase = outFollows
		o.link.note(out.key, func(r *shipped) { r.tick = max(r.tick, m.Tick) })
	}
	o.follows(out)
	o.ask(out)
}

// lost makes a shard wait for a copy. The first begins at once; one after another that fell behind takes its time.
func (o *session) lost(out *outShard, now time.Time) {
	if out.phase == outCopies {
		out.pause = retry.Backoff{Min: o.s.cfg.CopyPause, Max: 64 * o.s.cfg.CopyPause}.After(out.pause)
		o.s.counts.lost.Add(1)
		o.link.note(out.key, func(r *shipped) { r.outpaced = true })
	}
	if o.copying == out {
		o.copying = nil
	}
	out.phase, out.notBefore = outWaits, now.Add(out.pause)
	o.follows(out)
	o.copies = append(o.copies, out)
}

// beginCopy begins the next copy that is due.
func (o *session) beginCopy(now time.Time) {
	if o.copying != nil {
		return
	}
	for i := 0; i < len(o.copies); i++ {
		out := o.copies[i]
		gone := o.outs[out.key] != out || out.phase != outWaits
		if !gone && (now.Before(out.notBefore) || !out.startCopy(o.overwritesData(out))) {
			continue
		}
		o.copies = append(o.copies[:i], o.copies[i+1:]...)
		i--
		if gone {
			continue
		}
		out.phase, out.there, o.copying = outCopies, Mark{Copying: true}, out
		o.link.note(out.key, func(r *shipped) { r.copied = 0 })
		o.s.counts.copies.Add(1)
		o.ask(out)
		return
	}
}

// copyChunk sends the next part of a copy, as of head; it closes the snapshot.
func (o *session) copyChunk(out *outShard, head Mark, snap *storage.Snapshot) error {
	lo, hi := out.key.Range()
	restart := out.there.cursor == nil
	if !restart {
		lo = out.there.cursor
	}
	b := o.s.deps.Store.NewBatch()
	defer b.Close()
	cursor, err := fillChunk(b, snap, lo, hi, min(o.s.cfg.ChunkBytes, o.s.cfg.BatchBytes/2), out.key.Partition)
	if e := snap.Close(); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	done := cursor == nil
	if done {
		cursor = hi
	}
	out.there.cursor = cursor
	p := &internalv1.ShipPiece{Restart: restart, Cursor: cursor, Copied: done}
	changes := b.Changes()
	if len(changes) > o.s.cfg.BatchBytes {
		o.tooLarge(out, len(changes))
		return nil
	}
	o.s.counts.copied.Add(int64(len(changes)))
	o.link.note(out.key, func(r *shipped) {
		if restart {
			r.copied = 0
		}
		r.copied += int64(len(changes))
	})
	if err := o.send(out, head, head, p, changes); err != nil || !done {
		return err
	}
	// The chunks are of different moments, but what was committed since each was sent in between (step): together they are the state at head.
	o.copying, out.phase, out.pause = nil, outFollows, 0
	out.there = head
	o.link.note(out.key, func(r *shipped) { r.synced, r.copiedAt, r.outpaced = 0, head.Tick, false })
	o.follows(out)
	return nil
}

// tooLarge fails the view of a shard that no replica can take: it would stand still, with the logs that it reads kept for its sake.
func (o *session) tooLarge(out *outShard, size int) {
	w := out.shard.writer
	out.shard.tooLarge.Store(true)
	w.target.Fail(fault.New(fault.TooLarge, "partition %d of view %q has a row of about %d bytes, which exceeds the replication limit of %d bytes; change the view to produce smaller rows", out.key.Partition, w.view.Name, size, o.s.cfg.BatchBytes))
	o.forget(out)
}

// fillChunk takes the pairs of [lo, hi) up to about so many bytes, and returns the first key that was left; nil: none.
func fillChunk(b *storage.Batch, r storage.Reader, lo, hi []byte, most int, as ids.PartitionID) (cursor []byte, err error) {
	it, err := r.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	var key []byte
	for ok := it.First(); ok; ok = it.Next() {
		if b.Len() >= most {
			cursor = bytes.Clone(it.Key())
			break
		}
		key = movedKey(key, it.Key(), as)
		b.Set(key, it.Value())
	}
	return cursor, it.Close()
}

// noticeDue is when the next notice is to be sent.
func (o *session) noticeDue() time.Time {
	wait := o.s.cfg.NoticeInterval << min(o.calm, mostCalm)
	if o.calm >= mostCalm {
		wait += wait / 4 // its turn comes before, when the node is awake for something else too
	}
	// A node with many peers sends about as many notices in all as one with two.
	wait = max(wait, o.s.cfg.NoticeInterval*time.Duration(min(o.s.peers.Load()/2, 1<<mostCalm)))
	return o.noticed.Add(max(wait, o.every))
}

// notice tells the replica what is closed, and which state hasn't changed.
func (o *session) notice(now time.Time) error {
	n := &internalv1.ShipNotice{}
	ends := map[ids.PartitionID]uint64{}
	o.calm++
	views := map[Key]*internalv1.ShipCovered{} // of any partition
	for k, out := range o.outs {
		if out.phase == outIdle {
			o.ask(out)
		}
		if _, ok := ends[k.Partition]; !ok {
			tick, end := o.s.deps.Closed.LocalEnd(k.Partition, out.epoch)
			if ends[k.Partition] = end; o.ends[k.Partition] != end {
				o.calm = 0
			}
			n.Closed = append(n.Closed, &internalv1.ShipClosed{Partition: uint32(k.Partition), Tick: uint64(tick), End: end})
		}
		any := Key{View: k.View, Stage: k.Stage}
		c := views[any]
		if c == nil {
			c = &internalv1.ShipCovered{View: uint64(k.View), Stage: uint32(k.Stage)}
			views[any] = c
			n.Covered = append(n.Covered, c)
		}
		switch tick, ok := out.covered(); {
		case !ok:
			o.calm = 0
			c.Behind = append(c.Behind, uint32(k.Partition))
		case c.Tick == 0 || uint64(tick) < c.Tick:
			c.Tick = uint64(tick)
		}
	}
	err := o.stream.Send(&internalv1.ShipRequest{Notice: n})
	o.ends, o.noticed = ends, time.Now()
	o.every = 20 * o.noticed.Sub(now)
	return err
}

// covered is the tick up to which what the replica has, once it has taken all that was sent, is the shard's state.
func (out *outShard) covered() (ids.Tick, bool) {
	if out.phase != outFollows || !out.there.Live() {
		return 0, false
	}
	l := out.shard
	done, flushed, paused := l.writer.target.TryPause()
	if paused == nil {
		return out.there.Tick, true
	}
	defer paused.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return 0, false // its last flush was not shipped
	}
	if flushed && out.next == l.next() {
		return max(done, out.there.Tick), true
	}
	return out.there.Tick, true
}

// send sends changes that lead from one state to another, in pieces, which the other side puts together.
func (o *session) send(out *outShard, from, to Mark, p *internalv1.ShipPiece, changes []byte) error {
	out.begun = true
	p.Born, p.From, p.FromOrigin = uint64(to.Created), uint64(from.Tick), from.Origin
	p.To, p.Origin, p.Floor = uint64(to.Tick), to.Origin, uint64(to.Floor)
	p.FromStateId, p.StateId = from.stateID, to.stateID
	out.there.Created, out.there.Tick, out.there.Origin, out.there.Floor = to.Created, to.Tick, to.Origin, max(out.there.Floor, to.Floor)
	now := time.Now()
	o.s.pay(now, len(changes), out.shard.writer.target.BackgroundPart())
	o.unacked += int64(len(changes))
	for {
		n := min(len(changes), o.s.cfg.ChunkBytes)
		part := &internalv1.ShipPiece{Lane: out.id, Changes: changes[:n], More: true}
		if changes = changes[n:]; len(changes) == 0 {
			p.Lane, p.Changes = out.id, part.Changes
			return o.stream.Send(&internalv1.ShipRequest{Piece: p})
		}
		if err := o.stream.Send(&internalv1.ShipRequest{Piece: part}); err != nil {
			return err
		}
	}
}
