package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/test/faults/chaos/check"
)

// A second bank gets its transfers as jobs. At the end, each balance must be the sum of the transfers that are not dead letters.
var queueSchema = []string{
	`CREATE TABLE wallets (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)`,
	fmt.Sprintf(`INSERT INTO wallets SELECT g, 0 FROM generate_series(1, %d) AS x(g) ON CONFLICT DO NOTHING`, accounts),
	`CREATE STREAM payments (id BIGINT, payer BIGINT, payee BIGINT, amount BIGINT, due_us BIGINT, due TIMESTAMPTZ)`,
	`CREATE QUEUE payment_jobs ON payments WITH (deliver_at = 'due', lock_timeout = '2 seconds', max_attempts = 4, backoff = '50 ms')`,
}

// wrongWallets returns a row for each violation.
const wrongWallets = `
WITH dead AS (SELECT (job->>'id')::bigint AS id FROM payment_jobs_dead),
     paid AS (SELECT * FROM payments WHERE id NOT IN (SELECT id FROM dead)),
     moves AS (SELECT payer AS id, -amount AS amount FROM paid UNION ALL SELECT payee, amount FROM paid UNION ALL SELECT id, -balance FROM wallets)
SELECT 'wallet', id, sum(amount)::bigint FROM moves GROUP BY id HAVING sum(amount) <> 0
UNION ALL SELECT 'repeated dead letter', id, count(*) FROM dead GROUP BY id HAVING count(*) > 1`

// payments has the time at which each job's acknowledgment succeeded, by id.
type payments struct{ acknowledged sync.Map }

// Paid returns the number of jobs whose acknowledgments succeeded.
func (l *Load) Paid() (n int) {
	for range l.payments.acknowledged.Range {
		n++
	}
	return n
}

// requestPayments adds jobs until ctx ends. A third of them are delayed.
func (l *Load) requestPayments(ctx context.Context) {
	for id := 0; ctx.Err() == nil; id++ {
		sleep(ctx, rand.N(200*time.Millisecond))
		due := fmt.Sprintf("now() + INTERVAL '%d ms'", rand.IntN(12_000)-8000)
		l.transaction(ctx, fmt.Sprintf("INSERT INTO payments VALUES (%d, %d, %d, %d, (extract(epoch FROM %s) * 1000000)::bigint, %[5]s)",
			id, 1+rand.IntN(accounts), 1+rand.IntN(accounts), 1+rand.IntN(1_000_000), due))
	}
}

// pay works on the jobs until ctx ends. Each request goes to a random node.
func (l *Load) pay(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		jobs, outcome := l.transaction(ctx, "RECEIVE 2 FROM payment_jobs WAIT '300 ms'")
		if outcome != check.Done {
			sleep(ctx, 100*time.Millisecond)
		}
		for _, job := range jobs {
			l.payOne(ctx, strings.Split(job, "|"), began)
		}
	}
}

// earlyBy allows for ticks that are further ahead than usual, after several changes of the leader.
const earlyBy = time.Second

func (l *Load) payOne(ctx context.Context, job []string, requested time.Time) {
	id, payer, payee, amount, receipt := job[0], job[1], job[2], job[3], job[len(job)-1]
	if at, ok := l.payments.acknowledged.Load(id); ok && at.(time.Time).Before(requested) {
		l.f.Add("queue", "job %s was delivered after its acknowledgment", id)
	}
	if due, _ := strconv.ParseInt(job[4], 10, 64); time.Until(time.UnixMicro(due)) > earlyBy+time.Duration(l.c.ClockLead.Load()) {
		l.f.Add("queue", "job %s was delivered %v early", id, time.Until(time.UnixMicro(due)))
	}
	switch rand.IntN(20) {
	case 0: // the worker dies
	case 1:
		l.transaction(ctx, fmt.Sprintf("REJECT '%s'", receipt))
	default:
		sql := fmt.Sprintf("BEGIN; UPDATE wallets SET balance = balance - %s WHERE id = %s; UPDATE wallets SET balance = balance + %[1]s WHERE id = %[3]s; ACKNOWLEDGE '%s'; COMMIT",
			amount, payer, payee, receipt)
		for range 2 { // repeating a commit whose outcome is unknown must be harmless
			if _, outcome := l.transaction(ctx, sql); outcome == check.Done {
				l.payments.acknowledged.Store(id, time.Now())
				return
			}
		}
	}
}

// JudgePayments waits until the queue is empty, and checks the balances.
func (l *Load) JudgePayments(ctx context.Context, patience time.Duration) string {
	for end := time.Now().Add(patience); ; sleep(ctx, 200*time.Millisecond) {
		rows, _, err := execute(ctx, l.c.Nodes()[0], nil, "SHOW QUEUES", 0)
		if err == nil && len(rows) == 1 && strings.HasPrefix(rows[0], "payment_jobs|queue|payments|0|") {
			if rows, _, err = execute(ctx, l.c.Nodes()[0], nil, wrongWallets, 0); err == nil && len(rows) == 0 {
				return ""
			}
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return fmt.Sprintf("the payments have not all taken effect once: %v %v", rows, err)
		}
	}
}
