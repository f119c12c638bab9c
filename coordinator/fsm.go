package coordinator

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/coordinator/history"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// fsm hands Raft's committed entries to the applier. It decides nothing.
type fsm struct {
	fatal func(error) // called once; stops the node

	// history describes the applied commands. Only Raft's goroutine for the state machine uses it.
	history *internalv1.RaftHistory
	record  func(*internalv1.RaftHistory) error // if not nil, called with each history before its state is published

	state atomic.Pointer[internalv1.ClusterState]
	// changedAt is the index of the last entry that changed the state. It is stored after the state, and a snapshot leaves it as it is.
	changedAt atomic.Uint64
	// raised has capacity 1, and is signaled after a RaiseVersion has changed the state.
	raised chan struct{}

	mu     sync.Mutex
	broken error         // an entry couldn't be decoded: nothing after it may be applied
	moved  chan struct{} // closed and replaced with every new state
}

func newFSM(fatal func(error)) *fsm {
	f := &fsm{fatal: fatal, raised: make(chan struct{}, 1), moved: make(chan struct{})}
	f.state.Store(catalog.EmptyState())
	return f
}

// applied is what Raft's future of a command holds.
type applied struct {
	result *internalv1.CommandResult
	err    error
}

// Apply implements raft.FSM.
func (f *fsm) Apply(l *raft.Log) any {
	if err := f.stopped(); err != nil {
		return applied{err: err}
	}
	cmd, err := catalog.DecodeCommand(l.Data)
	if err != nil {
		return applied{err: f.stop(fault.Wrap(fault.KindOf(err), err, "entry %d of the Raft log cannot be applied; stopping the node", l.Index))}
	}
	old := f.state.Load()
	st, res, err := catalog.Apply(old, l.Index, cmd)
	if catalog.KeepsHistory(st) {
		entry := history.Entry{
			Index: l.Index, Term: l.Term, AppendedAt: l.AppendedAt.UnixNano(), Data: l.Data, NextObject: st.NextObjectId, Forced: err == nil && cmd.GetForceMajority() != nil,
		}
		if err := f.setHistory(history.Append(f.history, entry)); err != nil {
			return applied{err: f.stop(err)}
		}
	}
	if f.publish(st); st != old {
		f.changedAt.Store(l.Index)
		if cmd.GetRaiseVersion() != nil {
			signal(f.raised)
		}
	}
	return applied{result: res, err: err}
}

func (f *fsm) setHistory(h *internalv1.RaftHistory) error {
	if f.history = h; f.record == nil {
		return nil
	}
	return f.record(h)
}

// StoreConfiguration implements raft.ConfigurationStore: Raft's voters as of index.
func (f *fsm) StoreConfiguration(index uint64, c raft.Configuration) {
	if f.stopped() != nil {
		return
	}
	var voters []string
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		}
	}
	f.publish(catalog.SetVoters(f.state.Load(), index, voters))
}

func (f *fsm) stopped() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.broken
}

func (f *fsm) stop(err error) error {
	f.mu.Lock()
	f.broken = err
	f.mu.Unlock()
	f.fatal(err)
	return err
}

func (f *fsm) publish(st *internalv1.ClusterState) {
	if f.state.Load() == st {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.state.Store(st)
	close(f.moved)
	f.moved = make(chan struct{})
}

// watch returns the state and a channel that is closed once there is a newer one.
func (f *fsm) watch() (*internalv1.ClusterState, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state.Load(), f.moved
}

// Snapshot implements raft.FSM.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.stopped(); err != nil {
		return nil, err
	}
	return stateSnapshot{f.state.Load(), f.history}, nil
}

// Restore implements raft.FSM.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, maxSnapshot+1))
	if err != nil {
		return fault.Wrap(fault.Internal, err, "reading a snapshot")
	}
	st, err := catalog.DecodeState(b)
	if err == nil {
		err = f.setHistory(st.History)
	}
	if err != nil {
		return f.stop(err)
	}
	st.History = nil
	f.publish(st)
	return nil
}

type stateSnapshot struct {
	st      *internalv1.ClusterState
	history *internalv1.RaftHistory
}

// Persist implements raft.FSMSnapshot; published states don't change, so it may run beside Apply.
func (s stateSnapshot) Persist(sink raft.SnapshotSink) error {
	b, err := catalog.EncodeState(s.st)
	if err == nil { // concatenated messages are decoded as one
		b, err = proto.MarshalOptions{}.MarshalAppend(b, &internalv1.ClusterState{History: s.history})
	}
	if err == nil {
		_, err = sink.Write(b)
	}
	if err != nil {
		_ = sink.Cancel() // the first error is the one to tell
		return err
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (stateSnapshot) Release() {}
