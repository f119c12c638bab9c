package kafka

import (
	"slices"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// An offset is stored under the name that its topic had at the commit, with the topic's original ID. It belongs to the log: it follows a rename, and
// never applies to another stream that gets the name.

// placesOf returns where the offsets of a partition may be stored: under the topic's name, and under its former names.
func (t *topic) placesOf(partition int32) []place {
	out := []place{{t.name, partition}}
	for _, name := range t.def.FormerNames {
		out = append(out, place{name, partition})
	}
	return out
}

// owns reports whether an offset, which may be nil, was committed for the topic's log.
func (t *topic) owns(o *internalv1.GroupOffset) bool {
	return string(o.GetTopicId()) == string(t.origin[:])
}

// ownerOf returns the topic for which an offset was committed, or nil if it has been dropped.
func (t *topics) ownerOf(at place, o *internalv1.GroupOffset) *topic {
	if topic := t.byName[at.topic]; topic != nil && topic.owns(o) {
		return topic
	}
	var origin topicID
	copy(origin[:], o.GetTopicId())
	if topic := t.byOrigin[origin]; topic != nil && slices.Contains(topic.def.FormerNames, at.topic) {
		return topic
	}
	return nil
}

// alive returns the newest offset of a partition of the topic that has a name now, or nil.
func (g *consumerGroup) alive(t *topics, at place) (newest *internalv1.GroupOffset) {
	topic := t.byName[at.topic]
	if topic == nil {
		return nil
	}
	for _, stored := range topic.placesOf(at.partition) {
		if o := g.offsets[stored]; topic.owns(o) && (newest == nil || o.Sequence > newest.Sequence) {
			newest = o
		}
	}
	return newest
}

// livePlaces returns the partitions that have offsets, in order and by the current names of their topics.
func (g *consumerGroup) livePlaces(t *topics) (out []place) {
	for at, o := range g.offsets {
		if topic := t.ownerOf(at, o); topic != nil {
			out = append(out, place{topic.name, at.partition})
		}
	}
	slices.SortFunc(out, comparePlaces)
	return slices.Compact(out)
}

// unstable reports whether an open transaction has committed an offset of a partition, whose topic must exist.
func (g *consumerGroup) unstable(t *topics, at place) bool {
	topic := t.byName[at.topic]
	for _, pending := range g.pending {
		if slices.ContainsFunc(topic.placesOf(at.partition), func(stored place) bool { return topic.owns(pending[stored]) }) {
			return true
		}
	}
	return false
}
