package standby_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const (
	accounts       = 50
	openingBalance = 1000
)

type transfer struct {
	from, to, amount int
	acknowledged     time.Time // the tick of a read just after the commit; zero: the outcome is unknown
}

// bank moves money between accounts in transactions that span partitions, and remembers every attempt.
type bank struct {
	t         *testing.T
	mu        sync.Mutex
	random    *rand.Rand
	transfers []*transfer // by ID

	acknowledged int
	latest       time.Time // of the acknowledged transfers
}

func (b *bank) open(n *process.Node) {
	n.SQL("CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT)")
	n.SQL("CREATE STREAM ledger (id BIGINT, amount BIGINT) WITH (key = 'id')")
	n.SQL("CREATE MATERIALIZED VIEW total AS SELECT sum(balance) AS balance FROM accounts")
	n.SQL("CREATE MATERIALIZED VIEW turnover AS SELECT count(*) AS n, sum(amount) AS amount FROM ledger")
	n.SQL("INSERT INTO accounts SELECT g, %d FROM generate_series(0, %d) AS g", openingBalance, accounts-1)
}

// trade makes transfers through every node until stop is called.
func (b *bank) trade(r region) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var wg sync.WaitGroup
	for _, n := range r {
		wg.Go(func() {
			for retry.Pause(ctx, 10*time.Millisecond) == nil {
				b.transfer(n)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (b *bank) transfer(n *process.Node) {
	b.mu.Lock()
	id, x := len(b.transfers), &transfer{from: b.random.IntN(accounts), to: b.random.IntN(accounts), amount: 1 + b.random.IntN(100)}
	b.transfers = append(b.transfers, x)
	b.mu.Unlock()
	rows, err := n.Try(fmt.Sprintf(`BEGIN; UPDATE accounts SET balance = balance - %[1]d WHERE id = %[2]d; UPDATE accounts SET balance = balance + %[1]d WHERE id = %[3]d;
		INSERT INTO ledger VALUES (%[4]d, %[1]d); COMMIT; SELECT current_tick()`, x.amount, x.from, x.to, id))
	if err == nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		x.acknowledged = tickTime(rows[0][0])
		b.acknowledged++
		if x.acknowledged.After(b.latest) {
			b.latest = x.acknowledged
		}
	}
}

// awaitTransfers waits until more transfers are acknowledged, and returns the tick of the latest.
func (b *bank) awaitTransfers(count int) (latest time.Time) {
	b.mu.Lock()
	want := b.acknowledged + count
	b.mu.Unlock()
	process.Eventually(b.t, func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if latest = b.latest; b.acknowledged < want {
			return fmt.Errorf("%d of %d transfers are acknowledged", b.acknowledged, want)
		}
		return nil
	})
	return latest
}

// audit compares a cluster that was restored as of a moment with the transfers, and forgets those that it has lost.
func (b *bank) audit(n *process.Node, at time.Time) {
	b.t.Helper()
	var balances [accounts]int
	stored, turnover := map[int]bool{}, 0
	for _, row := range query(b.t, n, "SELECT id FROM ledger") {
		id, _ := strconv.Atoi(row[0])
		if stored[id] {
			b.t.Errorf("transfer %d is stored twice", id)
		}
		x := b.transfers[id]
		stored[id], turnover = true, turnover+x.amount
		balances[x.from] -= x.amount
		balances[x.to] += x.amount
	}
	for id, x := range b.transfers {
		if !stored[id] && !x.acknowledged.IsZero() && !x.acknowledged.After(at) {
			b.t.Errorf("transfer %d is lost, but was acknowledged %v before the backup's tick", id, at.Sub(x.acknowledged))
		}
		if x.acknowledged = (time.Time{}); stored[id] {
			x.acknowledged = at // the next audit must find it too
		}
	}
	var want [][]int
	for id, change := range balances {
		want = append(want, []int{id, openingBalance + change})
	}
	for sql, want := range map[string]any{
		"SELECT id, balance FROM accounts ORDER BY id": want,
		"SELECT balance FROM total":                    [][]int{{accounts * openingBalance}},
		"SELECT n, amount FROM turnover":               [][]int{{len(stored), turnover}},
	} {
		if got := query(b.t, n, sql); fmt.Sprint(got) != fmt.Sprint(want) {
			b.t.Errorf("%s returns %v, want %v", sql, got, want)
		}
	}
}

// TestDrill loses a region under load, fails over to a standby, and fails back.
func TestDrill(t *testing.T) {
	t.Parallel()
	archive, b := t.TempDir(), &bank{t: t, random: rand.New(rand.NewPCG(systems.Seed(t), 0))}
	east, west := newRegion(t, 3, "--partitions", "4"), newRegion(t, 3)
	followers := west.restore(t, archive, "--follow") // before the first backup
	east.create(t)
	b.open(east[0])
	backups, stop := east.backUp(t, archive), b.trade(east)
	backups.awaitBackup(b.awaitTransfers(20))
	east[0].Kill() // partitions move, and the command loses its node
	moment := b.awaitTransfers(20)
	for _, f := range followers {
		f.awaitBackup(moment)
	}
	b.awaitTransfers(5)
	east.kill()
	stop()
	backups.Stop(syscall.SIGKILL)

	n := west[0]
	contains(t, run(t, 1, "serve", "--data", n.Dir, "--listen", n.GRPC, "--gossip", n.Gossip, "--http", n.HTTP, "--pg", n.PG, "--kafka", n.Kafka).Stderr.String(), "--backup ID --live")
	contains(t, run(t, 1, "restore", archive, "--data", n.Dir, "--live").Stderr.String(), "stop millrace restore --follow")
	newest, _ := west.failOver(t, archive, followers)
	b.audit(west[1], newest.At)

	// A planned failback stops the writers first, and loses nothing.
	east = newRegion(t, 1)
	backups, stop = west.backUp(t, archive), b.trade(west)
	first := backups.awaitBackup(time.Time{})
	followers = east.restore(t, archive, "--follow")
	followers[0].awaitBackup(first.At)
	b.awaitTransfers(20)
	stop()
	stopped := b.awaitTransfers(0)
	backups.awaitBackup(stopped)
	backups.Stop(syscall.SIGTERM)
	west.kill()
	east.failOver(t, archive, followers)
	b.audit(east[0], stopped)
}
