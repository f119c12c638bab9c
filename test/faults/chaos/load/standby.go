package load

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/test/faults/chaos/check"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
)

// AskStandby queries a standby after a failover, and returns the answers for the judge. The standby must also accept transfers.
func (l *Load) AskStandby(ctx context.Context, standby *cluster.Cluster, tick uint64, patience time.Duration) (*check.Answers, string) {
	there := New(l.cfg, standby, l.f)
	there.relations, there.made = l.relations, tick
	there.newest.Store(tick)
	if why := there.AskAll(ctx, patience); why != "" {
		return there.Answers, why
	}
	end := time.Now().Add(patience)
	for range 2 {
		for _, q := range slices.Concat(totalQueries, pairQueries) {
			for {
				err := there.expect(ctx, standby.Nodes()[0], "", q)
				if err == nil {
					break
				}
				if time.Now().After(end) || ctx.Err() != nil {
					return there.Answers, fmt.Sprintf("%s: %v", q.sql, err)
				}
				sleep(ctx, 200*time.Millisecond)
			}
		}
		for there.transfer(ctx) != check.Done {
			if time.Now().After(end) || ctx.Err() != nil {
				return there.Answers, fmt.Sprintf("no transfer succeeds: %v", there.Failures())
			}
			sleep(ctx, 200*time.Millisecond)
		}
	}
	return there.Answers, ""
}
