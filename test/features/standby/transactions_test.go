package standby_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestBackupsDuringCommits restores many backups of a busy cluster. Each must have all of a transaction or none of it.
func TestBackupsDuringCommits(t *testing.T) {
	testsize.Slow(t)
	archive, b := t.TempDir(), &bank{t: t, random: rand.New(rand.NewPCG(systems.Seed(t), 0))}
	east := newRegion(t, 3, "--partitions", "4")
	east.create(t)
	b.open(east[0])
	stop := b.trade(slices.Repeat(east, 4))
	var backups []report
	for range 60 {
		b.awaitTransfers(5)
		backups = append(backups, run(t, 0, "backup", archive, "--json", "--addr", east[0].GRPC).reports()...)
	}
	stop()
	east.kill()
	for _, backup := range slices.Backward(backups) { // an audit forgets the later transfers
		west := newRegion(t, 1)
		run(t, 0, "restore", archive, "--data", west[0].Dir, "--backup", backup.Backup, "--live")
		west.serve()
		b.audit(west[0], backup.At)
		west.kill()
	}
}
