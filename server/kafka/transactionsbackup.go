package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// A transaction's batches, its coordinator's states and its groups' offsets are in different partitions, and Kafka's protocol carries no tick that
// would order them. A backup therefore pauses the coordinators while it cuts the logs. Each transaction has then either ended everywhere, or is
// ongoing and known to its coordinator. The restored cluster aborts the ongoing ones.

// maxPause bounds how long a backup may delay transactions.
const maxPause = 5 * time.Second

// transactionPauses holds the pauses that backups have requested of this node's coordinators, one for each backup that is beginning.
type transactionPauses struct {
	mu  sync.Mutex
	all map[*transactionPause]bool
}

type transactionPause struct {
	until  time.Time
	broken bool // a state was written after until
}

// active reports whether the coordinators must not change a state now.
func (p *transactionPauses) active() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for pause := range p.all {
		if time.Now().Before(pause.until) {
			return true
		}
	}
	return false
}

// noteWrite records that a state is being changed, which breaks the pauses that have run out.
func (p *transactionPauses) noteWrite() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for pause := range p.all {
		pause.broken = pause.broken || !time.Now().Before(pause.until)
	}
}

func (p *transactionPauses) begin() *transactionPause {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == nil {
		p.all = map[*transactionPause]bool{}
	}
	pause := &transactionPause{until: time.Now().Add(maxPause)}
	p.all[pause] = true
	return pause
}

func (p *transactionPauses) end(pause *transactionPause) (broken bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.all, pause)
	return pause.broken
}

// pause implements Server.PauseTransactions.
func (tc *transactionCoordinator) pause(ctx context.Context) (resume func() error, err error) {
	pause := tc.pauses.begin()
	resume = func() error {
		broken := tc.pauses.end(pause)
		for _, l := range tc.leads() {
			l.mu.Lock()
			l.bell()
			l.mu.Unlock()
		}
		if broken {
			return fault.New(fault.Unavailable, "the backup could not cut the logs within the %v for which Kafka transactions wait; retry", maxPause)
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	for _, l := range tc.leads() {
		if err := l.awaitIdle(ctx); err != nil {
			_ = resume() // the attempt has failed already
			return nil, err
		}
	}
	return resume, nil
}

func (l *transactionLead) awaitIdle(ctx context.Context) error {
	for {
		l.mu.Lock()
		idle, changed := l.lost || !l.ids.Busy(), l.changed
		l.mu.Unlock()
		if idle {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fault.New(fault.Unavailable, "a Kafka transaction has not ended in all its partitions yet; retry")
		}
	}
}

// afterRestore returns the state with which a coordinator continues a stored one. A transaction that had not committed by a backup's tick may have
// had further batches that the backup lacks, so the restored cluster aborts it.
func afterRestore(st *internalv1.ClusterState, t *txn.Transaction) *txn.Transaction {
	inherited := t.RestoredAt != uint64(catalog.RestoredAt(st))
	if inherited && !txn.Commits(t) || commits.AfterBackup(st, t.At.GetNewest(), t.At.GetTick()) {
		return txn.Abandon(t)
	}
	return t
}
