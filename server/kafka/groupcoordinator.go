package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/consumers"
	"github.com/millrace/millrace/server/kafka/group"
	"github.com/millrace/millrace/server/kafka/share"
)

// Keys of the journal: groupPrefix, one of the kinds, and names with their lengths.
const (
	groupPrefix   = 'g'
	keyMembers    = 'm' // group: internalv1.GroupRecord
	keyOffset     = 'o' // group, topic, partition: internalv1.GroupOffset
	keyPendOffset = 'p' // group, topic, partition, producer: the same, of a transaction that hasn't ended
)

// place is a partition of a topic.
type place struct {
	topic     string
	partition int32
}

// groupCoordinator coordinates the groups whose names hash to the journal partitions that this node leads: their members and their committed offsets.
// The groups of each such partition are in a groupLead, which has its own lock.
type groupCoordinator struct {
	view    *clusterView
	journal *journal.Journal
	now     func() time.Time // the cluster's time
	log     *clientLog

	groupConfig     group.Config     // for classic groups
	consumersConfig consumers.Config // for groups with server-side assignment; see consumersConfigOf
}

// groupLead holds the groups of one journal partition while this node leads it.
type groupLead struct {
	coord *groupCoordinator
	lead  *journal.Lead

	mu     sync.Mutex
	groups map[string]*consumerGroup
	lost   bool
}

// consumerGroup is a group with its offsets. The lead's lock guards it.
type consumerGroup struct {
	lead    *groupLead
	name    string
	members *group.Group // that assign their partitions by themselves
	// consumers are the members while the coordinator assigns the partitions: then there are no others. nil: it doesn't.
	consumers *consumers.Group
	share     *share.Group // nil unless it is a share group, which has neither of those nor offsets
	offsets   map[place]*internalv1.GroupOffset
	pending   map[int64]map[place]*internalv1.GroupOffset // of producers' open transactions; on their way to the journal or there
	stored    bool                                        // the journal has its members' record
	owner     uint64                                      // role that used it first; 0: nobody's
	usedQueue bool                                        // see GroupRecord.UsedQueue

	sequence uint64           // the highest GroupOffset.Sequence so far
	writing  map[place]uint64 // the sequence of the newest commit that is on its way to the journal

	timer *time.Timer
	due   time.Time // when the timer fires; zero: never
}

// journalKind returns the kind with which the journal opens a groupLead.
func (gc *groupCoordinator) journalKind() journal.Kind {
	return journal.Kind{Prefix: groupPrefix, NameOf: groupOfKey, Open: func(l *journal.Lead) journal.State {
		return &groupLead{coord: gc, lead: l, groups: map[string]*consumerGroup{}}
	}}
}

func groupOfKey(key []byte) string {
	_, name, _, _, _ := parseGroupKey(key)
	return name
}

// leads returns the groupLead of each journal partition that this node leads.
func (gc *groupCoordinator) leads() []*groupLead {
	var out []*groupLead
	for _, l := range gc.journal.Leads(groupPrefix) {
		out = append(out, l.State(groupPrefix).(*groupLead))
	}
	return out
}

// Apply implements journal.State.
func (l *groupLead) Apply(e journal.Entry) {
	kind, name, at, producer, ok := parseGroupKey(e.Key)
	if !ok {
		return // of a later version
	}
	g := l.get(name)
	if kind == keyMembers {
		rec := &internalv1.GroupRecord{}
		if err := proto.Unmarshal(e.Value, rec); err != nil {
			l.coord.log.Error("could not read a group's members; they must rejoin", "group", name, "err", err)
			rec.Reset()
		}
		g.stored = len(e.Value) > 0
		g.loadOwner(rec.Owner)
		g.members.Restore(rec, time.Now())
		if g.share = nil; rec.Share {
			g.share, g.usedQueue = &share.Group{}, rec.UsedQueue
		}
		if g.consumers = nil; rec.Consumers != nil {
			g.consumers = consumers.Restore(l.coord.consumersConfigOf(name), g.saveConsumers, rec.Consumers, time.Now())
		}
		return
	}
	var o *internalv1.GroupOffset
	if len(e.Value) > 0 {
		o = &internalv1.GroupOffset{}
		if err := proto.Unmarshal(e.Value, o); err != nil {
			l.coord.log.Error("a group's offset cannot be read", "group", name, "topic", at.topic, "partition", at.partition, "err", err)
			o = nil
		}
		g.loadOwner(o.GetOwner())
		g.sequence = max(g.sequence, o.GetSequence())
	}
	if kind == keyPendOffset {
		g.pend(producer, at, o)
	} else {
		g.set(at, o)
	}
}

// Loaded implements journal.State.
func (l *groupLead) Loaded() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		g.settle()
	}
}

// Lost implements journal.State.
func (l *groupLead) Lost() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost = true
	for _, g := range l.groups {
		g.members.Drop(kerr.NotCoordinator)
		if g.consumers != nil {
			g.consumers.Drop(kerr.NotCoordinator)
		}
		if g.timer != nil {
			g.timer.Stop()
		}
	}
}

// get returns a group, a new one if there is none.
func (l *groupLead) get(name string) *consumerGroup {
	g := l.groups[name]
	if g == nil {
		g = &consumerGroup{lead: l, name: name, writing: map[place]uint64{}, offsets: map[place]*internalv1.GroupOffset{}, pending: map[int64]map[place]*internalv1.GroupOffset{}}
		g.members = group.New(l.coord.groupConfig, g.save)
		l.groups[name] = g
	}
	return g
}

// inGroup calls fn with a consumer group that this node coordinates, and holds its lock. If the group does not exist, fn gets nil, or a new group with
// create. The client of ctx uses the group; see consumerGroup.admits.
func (gc *groupCoordinator) inGroup(ctx context.Context, name string, create bool, fn func(now time.Time, g *consumerGroup)) *kerr.Error {
	var otherType *kerr.Error
	err := gc.enterGroup(ctx, name, create, true, func(now time.Time, g *consumerGroup) {
		if g != nil && g.share != nil {
			otherType = kerr.GroupIDNotFound
		} else {
			fn(now, g)
		}
	})
	return cmp.Or(err, otherType)
}

// lookAtGroup is inGroup for a client that only reads the group, which may be of any type.
func (gc *groupCoordinator) lookAtGroup(ctx context.Context, name string, fn func(now time.Time, g *consumerGroup)) *kerr.Error {
	return gc.enterGroup(ctx, name, false, false, fn)
}

// enterGroup implements inGroup and lookAtGroup. With uses, the client may become the group's owner.
func (gc *groupCoordinator) enterGroup(ctx context.Context, name string, create, uses bool, fn func(now time.Time, g *consumerGroup)) *kerr.Error {
	if name == "" || !utf8.ValidString(name) {
		return kerr.InvalidGroupID
	}
	is := access.From(ctx)
	if uses && !mayUse(is, name) {
		return kerr.GroupAuthorizationFailed
	}
	lead, err := gc.journal.Lead(groupPrefix, name)
	if err != nil {
		return coordinatorError(err)
	}
	l := lead.State(groupPrefix).(*groupLead)
	l.mu.Lock()
	defer l.mu.Unlock()
	// Leadership may have moved since the lookup, and only the lock makes this check reliable.
	if l.lost {
		return kerr.NotCoordinator
	}
	now := time.Now()
	g := l.groups[name]
	if g == nil && create {
		g = l.get(name)
	}
	if g != nil && !g.admits(is, uses) {
		return kerr.GroupAuthorizationFailed
	}
	// fn must see the current configs of the group, and no expired members.
	if g != nil && g.consumers != nil {
		g.consumers.Configure(gc.consumersConfigOf(name))
	}
	if g != nil && g.share != nil {
		g.share.Expire(now)
	}
	fn(now, g)
	// fn may have changed the next deadline, or left a new group empty.
	if g != nil {
		g.settle()
	}
	return nil
}

// settle sets the group's timer after an event, and forgets a group that nothing is known of.
func (g *consumerGroup) settle() {
	if !g.stored && len(g.offsets) == 0 && len(g.pending) == 0 && g.vacant() && g.lead.groups[g.name] == g {
		delete(g.lead.groups, g.name)
	}
	at := g.deadline()
	// A timer that fires too early only looks again: sessions are prolonged all the time.
	if at.IsZero() || !g.due.IsZero() && !at.Before(g.due) {
		return
	}
	g.due = at
	if g.timer == nil {
		g.timer = time.AfterFunc(time.Until(at), g.tick)
	} else {
		g.timer.Reset(time.Until(at))
	}
}

func (g *consumerGroup) tick() {
	g.lead.mu.Lock()
	defer g.lead.mu.Unlock()
	if g.lead.lost {
		return
	}
	g.due = time.Time{}
	if g.consumers != nil {
		g.consumers.Tick(time.Now())
	} else {
		g.members.Tick(time.Now())
	}
	g.settle()
}

// save is the group's group.Save.
func (g *consumerGroup) save(rec *internalv1.GroupRecord, done func(time.Time, *kerr.Error)) {
	rec.Owner = g.owner
	value, err := proto.Marshal(rec)
	end := func(err error) {
		g.lead.mu.Lock()
		defer g.lead.mu.Unlock()
		if err != nil {
			done(time.Now(), coordinatorError(err))
		} else {
			done(time.Now(), nil)
		}
		if !g.lead.lost {
			g.settle()
		}
	}
	if err != nil { // text that isn't UTF-8 was refused before
		go end(err)
		return
	}
	g.stored = true
	g.lead.lead.Append([]journal.Entry{{Key: groupKey(keyMembers, g.name), Value: value}}, end)
}

// set notes the offset of a partition; nil: there is none.
func (g *consumerGroup) set(at place, o *internalv1.GroupOffset) {
	if o == nil {
		delete(g.offsets, at)
	} else {
		g.offsets[at], g.sequence = o, max(g.sequence, o.Sequence)
	}
}

// superseded reports whether a transaction's offset was sent before another one that is, or is being, committed. As in Kafka, the later one stays.
func (g *consumerGroup) superseded(at place, o *internalv1.GroupOffset) bool {
	return o.Sequence < max(g.offsets[at].GetSequence(), g.writing[at])
}

// written notes that the write of an offset has ended.
func (g *consumerGroup) written(at place, o *internalv1.GroupOffset) {
	if g.writing[at] == o.Sequence {
		delete(g.writing, at)
	}
}

// pend notes the offset of a producer's open transaction; nil: there is none.
func (g *consumerGroup) pend(producer int64, at place, o *internalv1.GroupOffset) {
	t := g.pending[producer]
	if o == nil {
		if delete(t, at); len(t) == 0 {
			delete(g.pending, producer)
		}
		return
	}
	if t == nil {
		t = map[place]*internalv1.GroupOffset{}
		g.pending[producer] = t
	}
	t[at] = o
}

// unpend takes a pending offset away, unless it has been replaced since.
func (g *consumerGroup) unpend(producer int64, at place, o *internalv1.GroupOffset) {
	if g.pending[producer][at] == o {
		g.pend(producer, at, nil)
	}
}

// places returns the partitions that have offsets, in order.
func (g *consumerGroup) places() []place {
	return slices.SortedFunc(maps.Keys(g.offsets), comparePlaces)
}

// groupKey makes the key of a group's members.
func groupKey(kind byte, name string) []byte {
	k := binary.AppendUvarint([]byte{groupPrefix, kind}, uint64(len(name)))
	return append(k, name...)
}

// offsetKey makes the key of a committed offset.
func offsetKey(name string, at place) []byte { return appendPlace(groupKey(keyOffset, name), at) }

// pendingKey makes the key of an offset that waits for the end of a producer's transaction.
func pendingKey(name string, at place, producer int64) []byte {
	return binary.BigEndian.AppendUint64(appendPlace(groupKey(keyPendOffset, name), at), uint64(producer))
}

func appendPlace(k []byte, at place) []byte {
	k = binary.AppendUvarint(k, uint64(len(at.topic)))
	return binary.BigEndian.AppendUint32(append(k, at.topic...), uint32(at.partition))
}

// parseGroupKey takes a key apart; ok is false for one that this version doesn't know.
func parseGroupKey(k []byte) (kind byte, name string, at place, producer int64, ok bool) {
	if len(k) < 2 {
		return 0, "", at, 0, false
	}
	text := func() (s string) {
		n, size := binary.Uvarint(k)
		if ok = ok && size > 0 && n <= uint64(len(k)-size); ok {
			s, k = string(k[size:size+int(n)]), k[size+int(n):]
		}
		return s
	}
	kind, k, ok = k[1], k[2:], true
	name = text()
	if kind == keyMembers {
		return kind, name, at, 0, ok && len(k) == 0
	}
	at.topic = text()
	rest := map[byte]int{keyOffset: 4, keyPendOffset: 12}[kind]
	if !ok || rest == 0 || len(k) != rest {
		return 0, "", at, 0, false
	}
	at.partition = int32(binary.BigEndian.Uint32(k))
	if kind == keyPendOffset {
		producer = int64(binary.BigEndian.Uint64(k[4:]))
	}
	return kind, name, at, producer, true
}

// consumersConfigOf returns the configuration of a group, with the settings that were altered for it.
func (gc *groupCoordinator) consumersConfigOf(group string) consumers.Config {
	cfg, t := gc.consumersConfig, gc.view.topics()
	if _, set := t.stored(&sessionSetting, group); set {
		cfg.Session = t.duration(&sessionSetting, group, time.Millisecond)
	}
	if _, set := t.stored(&heartbeatSetting, group); set {
		cfg.Interval = t.duration(&heartbeatSetting, group, time.Millisecond)
	}
	return cfg
}

// awaitWritten waits for the result of a write to the journal.
func awaitWritten(ctx context.Context, written <-chan error) *kerr.Error {
	select {
	case err := <-written:
		if err != nil {
			return coordinatorError(err)
		}
		return nil
	case <-ctx.Done():
		return kerr.RequestTimedOut
	}
}
