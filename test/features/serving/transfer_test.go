package serving

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestConcurrentTransfers runs transactions whose commits share messages, before and after a node has restarted. Each also inserts a receipt. The
// balances must match the receipts, and every acknowledged transfer must have one.
func TestConcurrentTransfers(t *testing.T) {
	const accounts, clients = 200, 8
	nodes, seed := startCluster(t), systems.Seed(t)
	admin := connect(t, nodes[0])
	admin.exec("CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint); CREATE TABLE receipts (id bigint PRIMARY KEY, payer bigint, payee bigint)")
	admin.exec("INSERT INTO accounts SELECT i, 0 FROM generate_series(1, %d) AS g (i)", accounts)
	var acknowledged sync.Map
	steps := systems.Steps(t, 30)
	for round := range 2 {
		var wg sync.WaitGroup
		for i := range clients {
			c, rnd := connect(t, nodes[i%2]), rand.New(rand.NewPCG(seed, uint64(round*clients+i)))
			wg.Go(func() {
				for step := 0; step < steps; {
					if id := rnd.Int64(); c.transfer(id, 1+rnd.IntN(accounts), 1+rnd.IntN(accounts)) {
						acknowledged.Store(id, true)
						step++
					} else if t.Failed() {
						return
					}
				}
			})
		}
		if round == 1 {
			nodes[2].Restart()
		}
		wg.Wait()
	}
	process.Eventually(t, func() error {
		got := admin.query(`SELECT id FROM accounts a WHERE balance <>
			(SELECT count(*) FROM receipts WHERE payee = a.id) - (SELECT count(*) FROM receipts WHERE payer = a.id)`)
		if len(got) > 5 && got[:5] == "error" {
			return fmt.Errorf("reading the balances: %s", got)
		}
		expect(t, got, "SELECT 0")
		return nil
	})
	for id := range acknowledged.Range {
		expect(t, admin.query("SELECT 1 FROM receipts WHERE id = $1", id), "SELECT 1; 1")
	}
}

// transfer reports whether the transaction was acknowledged.
func (c *client) transfer(id int64, payer, payee int) bool {
	if err := c.simple("BEGIN").Err; err != nil {
		c.t.Error(err)
		return false
	}
	if c.query("UPDATE accounts SET balance = balance - 1 WHERE id = $1", payer) != "UPDATE 1" ||
		c.query("UPDATE accounts SET balance = balance + 1 WHERE id = $1", payee) != "UPDATE 1" ||
		c.query("INSERT INTO receipts VALUES ($1, $2, $3)", id, payer, payee) != "INSERT 0 1" {
		c.simple("ROLLBACK")
		return false
	}
	return outcome(c.simple("COMMIT")) == "COMMIT"
}
