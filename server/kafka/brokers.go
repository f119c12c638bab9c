package kafka

import (
	"context"
	"fmt"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// admitWithin is how long a first client waits until the node can serve it.
	admitWithin = 10 * time.Second
	// proposeAgain is when a node that got no number asks again.
	proposeAgain = time.Second
)

// member returns this node as the cluster knows it; nil: not yet.
func (s *Server) member() *internalv1.Member {
	for _, m := range s.State().GetMembers() {
		if m.Id == string(s.Self) {
			return m
		}
	}
	return nil
}

// admit waits until clients can be served here: the node is ready, and has the number that they know it by. The first client is why it gets
// one, since a cluster whose members have numbers can't go back to a version that doesn't know Kafka's protocol.
func (s *Server) admit(ctx context.Context) error {
	if s.admitted.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitWithin)
	defer cancel()
	for {
		changed := s.NextState()
		ready, why := s.Status.Ready()
		m := s.member()
		if ready && m.GetBroker() > 0 {
			s.admitted.Store(true)
			return nil
		}
		if ready {
			why = "it has no broker ID yet"
			if err := s.denied.Load(); err != nil {
				why = (*err).Error()
			}
			select {
			case s.wanted <- struct{}{}:
			default:
			}
		}
		select {
		case <-changed:
		case <-time.After(100 * time.Millisecond): // readiness has other causes too
		case <-ctx.Done():
			return fmt.Errorf("%w: %s", errNotServing, why)
		}
	}
}

// keepRegistered has the cluster know this node's number and address: from when a client wants it, or another member has a number.
func (s *Server) keepRegistered(ctx context.Context) {
	wanted := false
	for {
		changed := s.NextState()
		var again <-chan time.Time
		if m := s.member(); m != nil && (m.Broker == 0 || m.Kafka != s.Address) && (wanted || s.State().LastBroker > 0) {
			_, err := s.proposeForClient(ctx, &internalv1.Command{Op: &internalv1.Command_RegisterBroker{RegisterBroker: &internalv1.RegisterBroker{
				Id: string(s.Self), Kafka: s.Address,
			}}})
			if err == nil {
				s.denied.Store(nil)
			} else if s.denied.Swap(&err) == nil && ctx.Err() == nil {
				s.Log.Warn("cannot serve Kafka clients yet; retrying", "err", err)
			}
			again = time.After(proposeAgain) // also where another's registration took the place of this one
		}
		select {
		case <-changed:
		case <-s.wanted:
			wanted = true
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}
