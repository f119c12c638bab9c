package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/test/faults/chaos/check"
)

// Transfers between accounts leave the total as it is, at every tick: in the table, in a view of it, and for who subscribes. And transactions
// read some lists and append to others, by which check.Lists finds out whether each had a snapshot, and whether those that are serializable have an order.
const (
	accounts = 12
	deposit  = 100
	lists    = 6

	createAccounts = `CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)`
	createTotal    = `CREATE MATERIALIZED VIEW accounts_total AS SELECT count(*) AS n, sum(balance) AS total FROM accounts`
	createLists    = `CREATE TABLE lists (name TEXT PRIMARY KEY, elements TEXT NOT NULL)`
)

var wantTotal = fmt.Sprintf("%d|%d", accounts, accounts*deposit)

func (l *Load) setupTransactions(ctx context.Context) error {
	for _, sql := range []string{
		createAccounts, fmt.Sprintf("INSERT INTO accounts SELECT g, %d FROM generate_series(1, %d) AS x(g) ON CONFLICT DO NOTHING", deposit, accounts), createTotal,
		createLists, fmt.Sprintf("INSERT INTO lists SELECT 'l' || g, '' FROM generate_series(1, %d) AS x(g) ON CONFLICT DO NOTHING", lists),
		createLeft, createRight, createHalf,
	} {
		if err := l.insist(ctx, sql); err != nil {
			return fmt.Errorf("%s: %w", sql, err)
		}
	}
	return nil
}

// transact runs transactions until ctx ends, each through another node.
func (l *Load) transact(ctx context.Context, id int) {
	for i := 0; ctx.Err() == nil; i++ {
		sleep(ctx, rand.N(60*time.Millisecond))
		if id%2 == 0 {
			l.transfer(ctx)
		} else {
			l.appendToLists(ctx, fmt.Sprintf("t%d-%d", id, i))
		}
	}
}

func (l *Load) transfer(ctx context.Context) check.Outcome {
	from, by := 1+rand.IntN(accounts), rand.IntN(20)
	to := 1 + (from+rand.IntN(accounts-1))%accounts
	_, outcome := l.transaction(ctx, fmt.Sprintf("BEGIN; UPDATE accounts SET balance = balance - %d WHERE id = %d; UPDATE accounts SET balance = balance + %d WHERE id = %d; COMMIT",
		by, from, by, to))
	return outcome
}

// transaction runs one through any node.
func (l *Load) transaction(ctx context.Context, sql string) ([]check.Row, check.Outcome) {
	nodes := l.c.Nodes()
	n := nodes[rand.IntN(len(nodes))]
	rows, _, err := execute(context.WithoutCancel(ctx), n, nil, sql, l.made) // a node that was away for long may still be at a tick without any lists
	switch {
	case err == nil:
		return rows, check.Done
	case client.Reason(fault.FromGRPC(err)) == "SERIALIZATION_FAILURE":
		return nil, check.Refused
	}
	l.failures.add("transaction: " + status.Code(err).String())
	if status.Code(err) == codes.Internal {
		l.f.Add("transaction", "%s on %s: %v", sql, n.Name, err)
	}
	return nil, check.Unknown
}

// appendToLists reads two lists, by their names or looking at all, and appends to one or two, which may be the same.
func (l *Load) appendToLists(ctx context.Context, name string) {
	t := &check.ListTransaction{Name: name, Serializable: rand.IntN(3) > 0, Reads: map[string][]string{}, Appends: map[string][]string{}}
	pick := rand.Perm(lists)
	sql, by := "BEGIN", "name"
	if t.Serializable {
		sql += " ISOLATION LEVEL SERIALIZABLE"
	}
	if rand.IntN(4) == 0 {
		by = "lower(name)" // no key: it reads all
	}
	sql += fmt.Sprintf("; SELECT name, elements FROM lists WHERE %s IN ('l%d', 'l%d')", by, pick[0]+1, pick[1]+1)
	for i := range 1 + rand.IntN(2) {
		list, e := fmt.Sprintf("l%d", pick[i+1]+1), fmt.Sprintf("%s.%d", name, i)
		t.Appends[list] = append(t.Appends[list], e)
		sql += fmt.Sprintf("; UPDATE lists SET elements = elements || '%s ' WHERE name = '%s'", e, list)
	}
	rows, outcome := l.transaction(ctx, sql+"; COMMIT")
	t.Outcome = outcome
	for _, r := range rows {
		list, elements, _ := strings.Cut(r, "|")
		t.Reads[list] = strings.Fields(elements)
	}
	l.Lists.Add(t)
}

// totalQueries ask for the total, of the table and of the view.
var totalQueries = []invariant{
	{"transfer-total", "SELECT count(*), sum(balance) FROM accounts", wantTotal},
	{"transfer-total", "SELECT n, total FROM accounts_total", wantTotal},
}

// followAccounts subscribes to the table, and adds the balances up after each tick.
func (l *Load) followAccounts(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		if c := l.dial(ctx, i); c != nil {
			l.followFrom(ctx, c)
			c.Close()
		}
		sleep(ctx, 100*time.Millisecond)
	}
}

func (l *Load) followFrom(ctx context.Context, c *client.Client) {
	c.See(l.made)
	count, total := int64(0), int64(0)
	for ch, err := range c.Subscribe(ctx, "accounts") {
		if err != nil {
			return
		}
		for _, r := range ch.Rows {
			_, balance, _ := strings.Cut(valuesText(r.Values), "|")
			b, _ := strconv.ParseInt(balance, 10, 64)
			count, total = count+r.Weight, total+r.Weight*b
		}
		if got := fmt.Sprintf("%d|%d", count, total); got != wantTotal {
			l.f.Add("transfer-total", "a subscription at tick %d: %s, not %s", ch.Tick, got, wantTotal)
			return
		}
	}
}

// JudgeLists judges all transactions on the lists.
func (l *Load) JudgeLists(ctx context.Context, patience time.Duration) string {
	for end := time.Now().Add(patience); ; sleep(ctx, 200*time.Millisecond) {
		rows, _, err := execute(ctx, l.c.Nodes()[0], nil, "SELECT name, elements FROM lists", 0)
		if err == nil {
			final := map[string][]string{}
			for _, r := range rows {
				list, elements, _ := strings.Cut(r, "|")
				final[list] = strings.Fields(elements)
			}
			l.Lists.Judge(final)
			return ""
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return fmt.Sprintf("the lists can't be read: %v", err)
		}
	}
}
