package coordinator

import (
	"bytes"
	"io"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/history"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Every Raft request carries its sender's history, and the receiver checks it before the library sees the request. The library would otherwise
// overwrite applied entries, or continue a conflicting log whose indexes and terms match. Its header has no field for extensions, so the stamp
// follows the sender's address, after a zero byte.

// raftGate stamps and checks Raft's requests.
type raftGate interface {
	// raftStamp returns the stamp of a request, or nil. whole is false for heartbeats and pipelined entries, which are frequent.
	raftStamp(whole bool) []byte
	// checkRaft returns an error if a request must not reach Raft.
	checkRaft(request any, from *internalv1.HistoryStamp) error
	// checkCandidate returns an error if a log that ends with the given entry must not win an election.
	checkCandidate(term, index uint64) error
}

// headerOf returns the header of a request that is stamped, or nil.
func headerOf(request any) *raft.RPCHeader {
	switch r := request.(type) {
	case *raft.AppendEntriesRequest:
		return &r.RPCHeader
	case *raft.InstallSnapshotRequest:
		return &r.RPCHeader
	case *raft.RequestVoteRequest:
		return &r.RPCHeader
	case *raft.RequestPreVoteRequest:
		return &r.RPCHeader
	}
	return nil
}

// stamped returns a copy of a request with this node's stamp. Raft shares and reuses the original.
func stamped[R any](t *raftTransport, request *R, whole bool) *R {
	out := *request
	if stamp := t.gate.raftStamp(whole); stamp != nil {
		header := headerOf(&out)
		header.Addr = slices.Concat(header.Addr, []byte{0}, stamp)
	}
	return &out
}

// passes removes the stamp from a request and reports whether Raft may handle the request. Otherwise it responds with an error, which carries
// no term and so does not depose the sender.
func (t *raftTransport) passes(rpc raft.RPC) bool {
	header := headerOf(rpc.Command)
	if header == nil {
		return true
	}
	var stamp []byte
	header.Addr, stamp, _ = bytes.Cut(header.Addr, []byte{0})
	from := &internalv1.HistoryStamp{}
	err := proto.Unmarshal(stamp, from)
	if err == nil {
		err = t.gate.checkRaft(rpc.Command, from)
	}
	if err == nil {
		return true
	}
	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader) // the transport would decode the snapshot as the next request
	}
	rpc.Respond(nil, err)
	return false
}

// InstallSnapshot implements raft.Transport.
func (t *raftTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, target, stamped(t, args, true), resp, data)
}

// RequestVote implements raft.Transport.
func (t *raftTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := t.gate.checkCandidate(args.LastLogTerm, args.LastLogIndex); err != nil {
		return err
	}
	return t.NetworkTransport.RequestVote(id, target, stamped(t, args, true), resp)
}

// RequestPreVote implements raft.WithPreVote.
func (t *raftTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.gate.checkCandidate(args.LastLogTerm, args.LastLogIndex); err != nil {
		return err
	}
	return t.NetworkTransport.RequestPreVote(id, target, stamped(t, args, true), resp)
}

func (c *Coordinator) raftStamp(whole bool) []byte {
	switch now := c.applied.now.Load(); {
	case history.Head(now.whole) == nil: // the receiver may run a release without stamps
		return nil
	case whole:
		return c.applied.stampOf(now.whole)
	default:
		return now.stamp
	}
}

func (c *Coordinator) checkRaft(request any, from *internalv1.HistoryStamp) error {
	if err := c.amnesia.check(request); err != nil {
		return err
	}
	own := c.applied.get()
	// An unknown relation is accepted, because a leader sends its whole history before it pipelines entries.
	if history.Compare(own, from.History) == history.Conflicting {
		return c.conflictWith(from)
	}
	// The history of a new leader says nothing about the entries that it has not applied yet.
	applied := history.Head(own).GetLast()
	unproven := history.Head(from.History).GetLast() < applied
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		return c.checkCandidate(r.LastLogTerm, r.LastLogIndex)
	case *raft.RequestPreVoteRequest:
		return c.checkCandidate(r.LastLogTerm, r.LastLogIndex)
	case *raft.InstallSnapshotRequest:
		if unproven {
			return c.conflictWith(from)
		}
	case *raft.AppendEntriesRequest:
		if unproven && slices.ContainsFunc(r.Entries, func(e *raft.Log) bool { return e.Index <= applied && c.replaces(e) }) {
			return c.conflictWith(from)
		}
	}
	return nil
}

// replaces reports whether the log has another entry at the index of e. Raft itself reports an entry that cannot be read.
func (c *Coordinator) replaces(e *raft.Log) bool {
	var stored raft.Log
	return c.stores.logs.GetLog(e.Index, &stored) == nil && (stored.Term != e.Term || !stored.AppendedAt.Equal(e.AppendedAt))
}

// checkCandidate keeps a log that lacks committed entries from winning. Raft relies on each voter's own log for that, but this node's disk may
// be outdated. While no disk is, such a candidate could not win anyway.
func (c *Coordinator) checkCandidate(term, index uint64) error {
	if err := c.amnesia.check(nil); err != nil {
		return err
	}
	s := c.surveyed.Load()
	if s == nil {
		return fault.New(fault.Unavailable, "node %s has not yet asked its peers which entries are committed", c.cfg.Name)
	}
	if head := history.Head(s.longest); (term < head.GetTerm() || term == head.GetTerm() && index < head.GetLast()) && history.Contains(s.longest, c.applied.get()) {
		return fault.New(fault.Conflict, "the candidate's log lacks entries that node %s has applied", s.longestAt)
	}
	return nil
}
