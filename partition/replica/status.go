package replica

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// Status describes a replica for monitoring.
type Status struct {
	Partition ids.PartitionID
	Role      Role
	Epoch     ids.Epoch
	Last      logformat.LSN // of its log
	Commit    logformat.LSN
	Open      ids.Tick // primary: stamped on appends now; 0: not open yet
	Closed    ids.Tick // primary
	EndBytes  int64    // see Replica.RetainedBytes
	Err       error    // RoleFailed: why
	Held      bool     // RoleFailed: see Replica.Held
	Learners  []LearnerStatus
	Refuses   bool // primary: it rejects appends, because too few replicas are in sync or responding
}

// LearnerStatus is the progress of a learner, as its primary knows it.
type LearnerStatus struct {
	Node        ids.NodeID
	Done, Total int64 // bytes
}

// LogPosition is the durable end of a replica's log.
type LogPosition struct {
	Partition ids.PartitionID
	Epoch     ids.Epoch // the newest that it knows
	LastEpoch ids.Epoch // in which its last durable entry was appended
	LastBoot  uint64    // of the primary that appended it
	Last      logformat.LSN
	Commit    logformat.LSN
}

// Rank orders in-sync replicas by the length of their logs. All have every committed entry, but promoting the longest log makes the fewest
// producers resend.
func (p LogPosition) Rank() uint64 {
	const bits = 40 // 2^40 entries of a partition, 2^24 epochs; beyond, the order is only less good
	return min(uint64(p.LastEpoch), 1<<(64-bits)-1)<<bits | min(uint64(p.Last), 1<<bits-1)
}

// RetainedBytes returns the committed payload bytes of all streams on this node's disk.
func (r *Replica) RetainedBytes() (bytes int64) {
	for _, st := range r.log.streams {
		bytes += int64(st.committedBytes - st.startBytes)
	}
	return bytes
}

// Status describes the replica. It leaves EndBytes unset, whose cost grows with the number of streams.
func (r *Replica) Status() Status {
	s := Status{Partition: r.log.id, Role: r.member.role, Epoch: r.Epoch(), Last: r.log.end, Commit: r.log.commit, Err: r.member.cause, Held: r.log.hard.Held}
	if r.member.role == RolePrimary {
		s.Open, s.Closed, s.Refuses = r.seq.ticks.open, r.seq.ticks.closed, r.seq.Refusal() != nil
		for _, p := range r.peers.all {
			if !p.inSync {
				s.Learners = append(s.Learners, LearnerStatus{Node: p.node, Done: r.copyDone(p), Total: int64(r.log.endBytes - r.log.hard.BaseBytes)})
			}
		}
	}
	return s
}

// copyDone is how many bytes of the log a learner has.
func (r *Replica) copyDone(p *Peer) int64 {
	switch {
	case p.match >= r.log.end:
		return int64(r.log.endBytes - r.log.hard.BaseBytes)
	case p.ackPos > r.log.hard.BaseBytes:
		return int64(p.ackPos - r.log.hard.BaseBytes)
	}
	return 0
}

// Position returns the durable end of the log, by which a new primary is chosen. Errors: NotFound if this copy cannot be chosen.
func (r *Replica) Position() (LogPosition, error) {
	choice := r.log.hard.Held && !r.member.inSync(r.member.cfg) // an operator may force it
	if r.member.removed || r.member.role == RoleFailed && !choice {
		return LogPosition{}, fault.New(fault.NotFound, "partition %d has no complete replica on node %s", r.log.id, r.member.self)
	}
	t := r.log.hist.At(r.log.durable)
	return LogPosition{Partition: r.log.id, Epoch: r.Epoch(), LastEpoch: t.Epoch, LastBoot: t.Boot, Last: r.log.durable, Commit: r.log.commit}, nil
}
