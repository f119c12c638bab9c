package core

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/test/kit/process"
)

// notificationsOfAll commits rows with notifications of them through every node, some at once, of which one dies meanwhile and comes back. Those who listen, at any
// node, hear of exactly the rows that are there, in one order, and find each.
func notificationsOfAll(t *testing.T, servers []*process.Node) {
	connect := func(s *process.Node) *pgx.Conn {
		return process.Pgx(t, "postgres://me@"+s.PG+"/x?sslmode=disable")
	}
	const each = 25
	first := connect(servers[0])
	if _, err := first.Exec(t.Context(), "CREATE TABLE told (id TEXT PRIMARY KEY)"); err != nil {
		t.Fatal(err)
	}
	heard := make([][]string, 2)
	var listeners sync.WaitGroup
	for i := range heard {
		c, reads := connect(servers[i]), connect(servers[i])
		if _, err := c.Exec(t.Context(), "LISTEN told"); err != nil {
			t.Fatal(err)
		}
		listeners.Go(func() {
			for {
				n, err := c.WaitForNotification(t.Context())
				if err != nil || n.Payload == "end" {
					if err != nil {
						t.Error(err)
					}
					return
				}
				heard[i] = append(heard[i], n.Payload)
				there := false
				if err := reads.QueryRow(t.Context(), "SELECT count(*) = 1 FROM told WHERE id = $1", n.Payload).Scan(&there); err != nil || !there {
					t.Errorf("node %d told of %s, which isn't there (%v)", i, n.Payload, err)
				}
			}
		})
	}
	var senders sync.WaitGroup
	for i, s := range servers {
		c := connect(s)
		senders.Go(func() {
			for n := range each {
				_, err := c.Exec(t.Context(), fmt.Sprintf("BEGIN; INSERT INTO told VALUES ('%d-%d'); NOTIFY told, '%d-%d'; COMMIT", i, n, i, n))
				if i == 2 && n == each/2 {
					s.Kill()
				}
				if err != nil && i != 2 {
					t.Errorf("node %d, row %d: %v", i, n, err)
				}
			}
		})
	}
	senders.Wait()
	servers[2].Restart()
	if _, err := first.Exec(t.Context(), "NOTIFY told, 'end'"); err != nil {
		t.Fatal(err)
	}
	listeners.Wait()
	rows, err := first.Query(t.Context(), "SELECT id FROM told")
	if err != nil {
		t.Fatal(err)
	}
	there, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(heard[0], heard[1]) {
		t.Errorf("two nodes told of\n%q and\n%q", heard[0], heard[1])
	}
	slices.Sort(heard[0])
	if slices.Sort(there); !slices.Equal(heard[0], there) || len(there) < 2*each {
		t.Errorf("told of %q; there are %q", heard[0], there)
	}
}
