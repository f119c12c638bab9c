package queues

import "github.com/millrace/millrace/cluster/queues/ledger"

// The windows of a node's shards share half of Deps.MemoryBytes. A shard may take only a part of what is free, so some remains for the next one.

const (
	// jobBytes is the approximate memory of a job in a window.
	jobBytes = 320
	// minWindow is the number of jobs that each shard may track without any of the shared memory.
	minWindow = 256
)

// Memory returns the bytes of Deps.MemoryBytes that the windows and the cached batches use.
func (s *Service) Memory() int64 { return s.windowJobs.Load()*jobBytes + s.cachedBytes.Load() }

// chargeWindow updates the shard's use of the shared memory. The caller holds the store's lock.
func (sh *shard) chargeWindow() {
	jobs := max(0, sh.ledger.Len()-minWindow)
	if sh.ctx.Err() != nil {
		jobs = 0
	}
	sh.store.svc.windowJobs.Add(int64(jobs - sh.charged))
	sh.charged = jobs
}

// room returns the number of jobs that the window may gain for a worker that has nothing else to do. The caller holds the store's lock.
func (sh *shard) room() int { return sh.roomWithin(sh.store.svc.MemoryBytes/2, 4) }

// spare is room for jobs that are read ahead, or wait behind their keys. It leaves half of the shared memory to room.
func (sh *shard) spare() int { return sh.roomWithin(sh.store.svc.MemoryBytes/4, 1) }

// roomWithin lets the shard grow until it has factor times the memory that is free within a limit.
func (sh *shard) roomWithin(bytes int64, factor int) int {
	sh.chargeWindow()
	jobs, free := sh.ledger.Len(), int(bytes/jobBytes-sh.store.svc.windowJobs.Load())
	return max(0, min(ledger.MaxJobs-jobs, max(0, minWindow-jobs)+max(0, (factor*free-sh.charged)/(factor+1))))
}

// spareAfterFold is spare, for which it folds the ledger if necessary.
func (sh *shard) spareAfterFold(l *ledger.Ledger) int {
	if sh.spare() < minAdmission {
		l.Fold()
	}
	return sh.spare()
}
