package kafka

import (
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

func TestTransactionsAfterRestore(t *testing.T) {
	const (
		ongoing    = internalv1.TransactionStatus_TRANSACTION_STATUS_ONGOING
		committing = internalv1.TransactionStatus_TRANSACTION_STATUS_COMMITTING
	)
	restored := &internalv1.ClusterState{RestoredTick: 100, LostTicks: []*internalv1.LostTicks{{After: 100, Through: 200}}}
	for name, tt := range map[string]struct {
		state *txn.Transaction
		want  string
	}{
		"ongoing at the backup":      {&txn.Transaction{Status: ongoing}, "PrepareAbort"},
		"begun after the restore":    {&txn.Transaction{Status: ongoing, RestoredAt: 100}, "Ongoing"},
		"commits at the backup":      {&txn.Transaction{Status: committing, At: &internalv1.TransactionTick{Tick: 100, Newest: 1}}, "PrepareCommit"},
		"commits after the backup":   {&txn.Transaction{Status: committing, At: &internalv1.TransactionTick{Tick: 101, Newest: 1}}, "PrepareAbort"},
		"commits in the new cluster": {&txn.Transaction{Status: committing, RestoredAt: 100, At: &internalv1.TransactionTick{Tick: 300, Newest: 101}}, "PrepareCommit"},
	} {
		tt.state.Producer = &internalv1.TransactionProducer{Id: 1}
		if got := txn.StateName(afterRestore(restored, tt.state)); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

func TestPauseRunsOut(t *testing.T) {
	var p transactionPauses
	old := p.begin()
	if !p.active() {
		t.Error("the pause has no effect")
	}
	if old.until = time.Now(); p.active() {
		t.Error("the pause does not run out")
	}
	p.noteWrite()
	if later := p.begin(); !p.end(old) || p.end(later) || p.active() {
		t.Error("only the pause that ran out is broken")
	}
}
