package share

import (
	"math"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/cluster/queues"
)

// MaxSessions bounds the share sessions of a node.
const MaxSessions = 4000

// The epochs with which a request opens and closes a session.
const (
	Opens  = 0
	Closes = -1
)

// Partition is a partition of a topic.
type Partition struct {
	Topic [16]byte
	Index int32
}

// SessionKey identifies a session. It includes the role, so that no other role can disturb the session.
type SessionKey struct {
	Group, Member string
	Role          uint64
}

// Session has the partitions that a member fetches from this node. Only the requests of its connection use it, and they run one at a time.
type Session struct {
	SessionKey
	Partitions map[Partition]bool
	Acquired   map[queues.ShardID]bool // where the member may hold records

	connection uint64
	next       int32
}

// Sessions has the share sessions of a node. It is safe for concurrent use.
type Sessions struct {
	mu   sync.Mutex
	open map[SessionKey]*Session
}

// Use returns the session for a request with an epoch.
func (all *Sessions) Use(key SessionKey, connection uint64, epoch int32) (*Session, *kerr.Error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.open[key]
	switch {
	case epoch == Opens && s == nil && len(all.open) >= MaxSessions:
		return nil, kerr.ShareSessionLimitReached
	case epoch == Opens:
		if s == nil || s.connection != connection {
			s = &Session{SessionKey: key, Acquired: map[queues.ShardID]bool{}, connection: connection}
		}
		if all.open == nil {
			all.open = map[SessionKey]*Session{}
		}
		all.open[key], s.Partitions = s, map[Partition]bool{}
	case s == nil || s.connection != connection:
		return nil, kerr.ShareSessionNotFound
	case epoch == Closes:
		delete(all.open, key)
	case epoch != s.next:
		return nil, kerr.InvalidShareSessionEpoch
	}
	s.next = epoch%math.MaxInt32 + 1
	return s, nil
}

// Disconnect removes the sessions of a connection, and returns them.
func (all *Sessions) Disconnect(connection uint64) (ended []*Session) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for key, s := range all.open {
		if s.connection == connection {
			delete(all.open, key)
			ended = append(ended, s)
		}
	}
	return ended
}
