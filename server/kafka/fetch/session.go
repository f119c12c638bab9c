package fetch

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxSessions bounds the sessions of one connection: clients have one.
	maxSessions = 4
	// maxSessionParts bounds the partitions in all sessions, each about 100 bytes; beyond, clients name their partitions in each request.
	maxSessionParts = 200_000
)

// wanted is a partition that a client reads, as its request or its session says.
type wanted struct {
	name  string
	id    [16]byte
	index int32
	epoch int32 // of the leader, as the client knows it; -1: it doesn't
	from  int64
	most  int32 // bytes

	toldEnd, toldStart int64 // what a session's client heard last
}

func (w *wanted) key() wantedKey { return wantedKey{w.name, w.id, w.index} }

type wantedKey struct {
	name  string
	id    [16]byte
	index int32
}

// fetchSession is what a client reads (KIP-227): it tells changes only, and is told only of partitions with something new.
type fetchSession struct {
	id      int32 // 0: of this request only
	epoch   int32 // that the next request has
	changes bool  // the answer may leave partitions out
	parts   []*wanted
	byKey   map[wantedKey]*wanted
}

// fetchSessions are those of a connection. A client that comes by another one starts over.
type fetchSessions struct {
	srv  *Service
	byID map[int32]*fetchSession
	last int32
}

// open returns the session that a request belongs to, as the request changes it, or Kafka's code for why there is none.
func (f *fetchSessions) open(s *Service, req *kmsg.FetchRequest) (*fetchSession, int16) {
	f.srv = s
	if req.SessionEpoch > 0 {
		session := f.byID[req.SessionID]
		switch {
		case session == nil:
			return nil, kerr.FetchSessionIDNotFound.Code
		case session.epoch != req.SessionEpoch:
			return nil, kerr.InvalidFetchSessionEpoch.Code
		}
		if session.epoch++; session.epoch < 0 {
			session.epoch = 1
		}
		session.changes = true
		before := len(session.parts)
		session.forget(req.ForgottenTopics)
		session.add(req.Topics)
		if f.srv.sessionParts.Add(int64(len(session.parts)-before)) > maxSessionParts {
			f.close(req.SessionID) // the client starts over, without one
			return nil, kerr.FetchSessionIDNotFound.Code
		}
		return session, 0
	}
	f.close(req.SessionID)
	session := &fetchSession{epoch: 1}
	session.add(req.Topics)
	if req.SessionEpoch != 0 || req.Version < fetchHasSession || len(f.byID) >= maxSessions {
		return session, 0
	}
	if f.srv.sessionParts.Add(int64(len(session.parts))) > maxSessionParts {
		f.srv.sessionParts.Add(-int64(len(session.parts)))
		return session, 0
	}
	if f.byID == nil {
		f.byID = map[int32]*fetchSession{}
	}
	f.last = f.last%math.MaxInt32 + 1
	session.id = f.last
	f.byID[session.id] = session
	return session, 0
}

func (f *fetchSessions) close(id int32) {
	if session := f.byID[id]; session != nil {
		delete(f.byID, id)
		f.srv.sessionParts.Add(-int64(len(session.parts)))
	}
}

// closeAll ends them with the connection.
func (f *fetchSessions) closeAll() {
	for id := range f.byID {
		f.close(id)
	}
}

func (s *fetchSession) add(topics []kmsg.FetchRequestTopic) {
	if s.byKey == nil {
		s.byKey = map[wantedKey]*wanted{}
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			w := &wanted{name: t.Topic, id: t.TopicID, index: p.Partition, toldEnd: -1, toldStart: -1}
			if had := s.byKey[w.key()]; had != nil {
				w = had
			} else {
				s.byKey[w.key()] = w
				s.parts = append(s.parts, w)
			}
			w.epoch, w.from, w.most = p.CurrentLeaderEpoch, p.FetchOffset, p.PartitionMaxBytes
		}
	}
}

func (s *fetchSession) forget(topics []kmsg.FetchRequestForgottenTopic) {
	gone := false
	for _, t := range topics {
		for _, i := range t.Partitions {
			delete(s.byKey, wantedKey{t.Topic, t.TopicID, i})
			gone = true
		}
	}
	if gone {
		s.parts = slices.DeleteFunc(s.parts, func(w *wanted) bool { return s.byKey[w.key()] != w })
	}
}

// told returns what the client is to hear of, and notes it. Partitions that brought records come last in the next request, so that all have
// their turn although an answer is bounded.
func (s *fetchSession) told(parts []fetched) []*fetched {
	out := make([]*fetched, 0, len(parts))
	var first, last []*wanted
	for i := range parts {
		p := &parts[i]
		if !s.changes || p.code != 0 || p.preferred >= 0 || p.records.size > 0 || p.end != p.toldEnd || p.start != p.toldStart {
			out = append(out, p)
		}
		p.toldEnd, p.toldStart = p.end, p.start
		if p.records.size > 0 {
			last = append(last, p.wanted)
		} else {
			first = append(first, p.wanted)
		}
	}
	if s.id != 0 && len(last) > 0 {
		s.parts = append(first, last...)
	}
	return out
}
