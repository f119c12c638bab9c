package replica

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

type peerMode uint8

const (
	modeDown      peerMode = iota // no connection
	modeProbing                   // asked whether its log agrees at next-1
	modeStreaming                 // gets entries from memory as they come
	modeCopying                   // gets entries from disk
)

// Peer is the primary's view of another replica. After a connection breaks, a probe determines what has arrived.
type Peer struct {
	node      ids.NodeID
	mode      peerMode
	inSync    bool   // by the configuration
	joining   bool   // AddToInSync is under way: it may be in sync already, so commits wait for it
	joinDoubt bool   // an answer about joining was lost: the proposal may be accepted late
	joinOp    uint64 // the write that remembers joining, before the coordinator is asked; 0: it was
	confirmed bool   // has acknowledged, in this term, the log as it was at the term's start
	heard     bool   // has answered since this node leads
	lost      bool   // no position of its log is known to agree with ours
	watched   bool   // readers wait on it, so it is notified of each commit at once

	match      logformat.LSN // it has everything up to here on disk
	next       logformat.LSN // to send
	probe      uint64        // the probe under way
	probeSent  bool          // and its answer is waited for
	probeAt    time.Duration // probePause later Elapse sends another
	echo       uint64        // the highest probe that it has answered
	barrier    uint64        // the highest that it was sent for a verdict
	rejoinAt   time.Duration // not proposed for the in-sync set before, unless it connects anew
	waitSince  time.Duration // since when it has owed an acknowledgement
	askedAt    time.Duration // when the coordinator was last asked about it
	asking     bool          // a call to the coordinator about it is under way
	commitSent logformat.LSN // the commit LSN that it was told last
	newsAt     time.Duration // when it was last sent a message for that alone
	startsSent uint64        // the version of the streams' starts that it was told last
	trimmed    uint64        // the newest version of the starts that it has obeyed, in this term
	seenMatch  logformat.LSN // match when Elapse last saw it move, and when that was; of a learner
	movedAt    time.Duration
	latency    Latency

	// What is under way, in positions of the partition's bytes; only of a learner.
	marks                  []posMark // where messages ended that aren't acknowledged
	sentPos, ackPos        uint64
	resetting              bool // it was sent a part of a reset, and hasn't acknowledged the last one
	SendQueued, CopyQueued bool // for the driver, which marks the peers in its queues
}

type posMark struct {
	lsn logformat.LSN
	pos uint64
}

// counts reports whether commits wait for the peer.
func (p *Peer) counts() bool { return p.inSync || p.joining }

// Node returns the peer's node.
func (p *Peer) Node() ids.NodeID { return p.node }

// InSync reports whether the configuration has the peer in the in-sync set.
func (p *Peer) InSync() bool { return p.inSync }

// Down reports whether the primary considers the peer unreachable.
func (p *Peer) Down() bool { return p.mode == modeDown }

func (p *Peer) mark(lsn logformat.LSN, pos uint64) {
	p.sentPos = pos
	p.marks = append(p.marks, posMark{lsn, pos})
}
