package fetch

import (
	"encoding/binary"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The versions of Fetch's answer from which on it has a session, the log's start, the replica to prefer, and tagged fields.
const (
	fetchHasStart    = 5
	fetchHasSession  = 7
	fetchHasReplica  = 11
	fetchHasTags     = 12
	tagCurrentLeader = 1
	tagBrokers       = 0
)

// Response is a response to Fetch that refers to its records instead of copying them. Only AppendParts encodes it completely.
type Response struct {
	*kmsg.FetchResponse
	parts   []*fetched
	brokers []kmsg.FetchResponseBroker
	free    func() // may be nil
}

// addLeader directs the client to a partition's leader, if that is another node.
func (a *Response) addLeader(node Node, p *fetched) {
	leader, epoch, ok := node.OtherLeader(p.name, p.id, p.index)
	if !ok {
		return
	}
	p.leader, p.leaderEpoch = leader.NodeID, epoch
	if !slices.ContainsFunc(a.brokers, func(b kmsg.FetchResponseBroker) bool { return b.NodeID == leader.NodeID }) {
		a.brokers = append(a.brokers, leader)
	}
}

// AppendParts encodes the response after dst. The caller must call the returned function, unless it is nil, when it no longer needs the buffers.
func (a *Response) AppendParts(dst []byte) (net.Buffers, func()) {
	w := writer{version: a.Version, flexible: a.Version >= fetchHasTags, b: dst}
	w.int32(a.ThrottleMillis)
	if a.Version >= fetchHasSession {
		w.int16(a.ErrorCode)
		w.int32(a.SessionID)
	}
	topics := 0
	for i := range a.parts {
		if i == 0 || !sameTopic(a.parts[i-1], a.parts[i]) {
			topics++
		}
	}
	w.length(topics)
	for from := 0; from < len(a.parts); {
		to := from + 1
		for to < len(a.parts) && sameTopic(a.parts[from], a.parts[to]) {
			to++
		}
		w.topic(a.parts[from:to])
		from = to
	}
	if w.flexible {
		w.leaders(a.brokers)
	}
	if len(w.b) > 0 {
		w.out = append(w.out, w.b)
	}
	return w.out, a.free
}

func sameTopic(a, b *fetched) bool { return a.name == b.name && a.id == b.id }

// writer writes the answer: b is what follows the pieces in out.
type writer struct {
	version  int16
	flexible bool
	out      net.Buffers
	b        []byte
}

func (w *writer) int16(v int16) { w.b = binary.BigEndian.AppendUint16(w.b, uint16(v)) }

func (w *writer) int32(v int32) { w.b = binary.BigEndian.AppendUint32(w.b, uint32(v)) }

func (w *writer) int64(v int64) { w.b = binary.BigEndian.AppendUint64(w.b, uint64(v)) }

// length writes how many elements of a list, or bytes, follow.
func (w *writer) length(n int) {
	if w.flexible {
		w.b = binary.AppendUvarint(w.b, uint64(n)+1)
	} else {
		w.int32(int32(n))
	}
}

func (w *writer) string(s string) {
	if w.flexible {
		w.length(len(s))
	} else {
		w.int16(int16(len(s)))
	}
	w.b = append(w.b, s...)
}

func (w *writer) noTags() {
	if w.flexible {
		w.b = append(w.b, 0)
	}
}

func (w *writer) topic(parts []*fetched) {
	if w.version >= TopicIDVersion {
		w.b = append(w.b, parts[0].id[:]...)
	} else {
		w.string(parts[0].name)
	}
	w.length(len(parts))
	for _, p := range parts {
		w.partition(p)
	}
	w.noTags()
}

func (w *writer) partition(p *fetched) {
	w.int32(p.index)
	w.int16(p.code)
	w.int64(p.end)
	w.int64(p.stable)
	if w.version >= fetchHasStart {
		w.int64(p.start)
	}
	w.length(len(p.aborted))
	for _, t := range p.aborted {
		w.int64(t.ProducerID)
		w.int64(int64(t.First))
		w.noTags()
	}
	if w.version >= fetchHasReplica {
		w.int32(p.preferred)
	}
	// No records are no bytes: librdkafka refuses null.
	w.length(p.records.size)
	if p.records.size > 0 {
		w.out = append(append(w.out, w.b), p.records.parts...)
		w.b = nil
	}
	if !w.flexible {
		return
	}
	if p.leader < 0 {
		w.noTags()
		return
	}
	w.b = append(w.b, 1, tagCurrentLeader, 4+4+1)
	w.int32(p.leader)
	w.int32(p.leaderEpoch)
	w.noTags()
}

// leaders writes the addresses of the brokers that partitions are to be asked for.
func (w *writer) leaders(brokers []kmsg.FetchResponseBroker) {
	if len(brokers) == 0 {
		w.noTags()
		return
	}
	field := writer{version: w.version, flexible: true}
	field.length(len(brokers))
	for _, b := range brokers {
		field.int32(b.NodeID)
		field.string(b.Host)
		field.int32(b.Port)
		if b.Rack == nil {
			field.b = append(field.b, 0)
		} else {
			field.string(*b.Rack)
		}
		field.noTags()
	}
	w.b = append(w.b, 1, tagBrokers)
	w.b = binary.AppendUvarint(w.b, uint64(len(field.b)))
	w.b = append(w.b, field.b...)
}
