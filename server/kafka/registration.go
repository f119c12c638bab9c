package kafka

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// admitWithin is how long a first client waits until the node can serve it.
	admitWithin = 10 * time.Second
	// proposeAgain is when a node that got no number asks again.
	proposeAgain = time.Second
)

// registration keeps this node registered as a broker, with an ID and an address, and delays clients until it is.
type registration struct {
	view     *clusterView
	proposer *proposer
	status   Status
	address  string // see Deps.Address
	log      *clientLog

	wanted   chan struct{}         // has a token when a client needs this node to have a broker ID
	admitted atomic.Bool           // the node has been ready with a broker ID
	denied   atomic.Pointer[error] // why the last registration failed, or nil
}

// admit waits until the node is ready and has a broker ID. The first client triggers the registration.
func (r *registration) admit(ctx context.Context) error {
	if r.admitted.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitWithin)
	defer cancel()
	for {
		changed := r.view.NextState()
		ready, why := r.status.Ready()
		m := r.view.member()
		if ready && m.GetBroker() > 0 {
			r.admitted.Store(true)
			return nil
		}
		if ready {
			why = "it has no broker ID yet"
			if err := r.denied.Load(); err != nil {
				why = (*err).Error()
			}
			select {
			case r.wanted <- struct{}{}:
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

// run keeps this node's broker ID and address in the cluster state, once a client needs them or another member has registered.
func (r *registration) run(ctx context.Context) {
	wanted := false
	for {
		changed := r.view.NextState()
		var again <-chan time.Time
		if m := r.view.member(); m != nil && (m.Broker == 0 || m.Kafka != r.address) && (wanted || r.view.State().LastBroker > 0) {
			_, err := r.proposer.proposeForClient(ctx, &internalv1.Command{Op: &internalv1.Command_RegisterBroker{RegisterBroker: &internalv1.RegisterBroker{
				Id: string(r.view.self), Kafka: r.address,
			}}})
			if err == nil {
				r.denied.Store(nil)
			} else if r.denied.Swap(&err) == nil && ctx.Err() == nil {
				r.log.Warn("cannot serve Kafka clients yet; retrying", "err", err)
			}
			again = time.After(proposeAgain) // also where another's registration took the place of this one
		}
		select {
		case <-changed:
		case <-r.wanted:
			wanted = true
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}
