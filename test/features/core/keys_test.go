package core

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// keysHold has many clients insert the same values at once through all nodes, of which one wins each, and delete rows while others come to refer to them,
// which leaves none that refers to nothing.
func keysHold(t *testing.T, addresses []string) {
	const clients, values = 6, 10
	sessions := make([]*pgx.Conn, clients)
	for i := range sessions {
		var err error
		if sessions[i], err = pgx.Connect(t.Context(), "postgres://me@"+addresses[i%len(addresses)]+"/x?sslmode=disable&default_query_exec_mode=simple_protocol"); err != nil {
			t.Fatal(err)
		}
		defer sessions[i].Close(t.Context())
	}
	for _, statement := range []string{
		"CREATE TABLE badges (id BIGINT PRIMARY KEY, code BIGINT UNIQUE)", "CREATE TABLE crews (id BIGINT PRIMARY KEY)",
		"CREATE TABLE sailors (id BIGINT PRIMARY KEY, crew BIGINT REFERENCES crews)", fmt.Sprintf("INSERT INTO crews SELECT g FROM generate_series(1, %d) AS x(g)", values),
	} {
		if _, err := sessions[0].Exec(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	// atOnce runs a statement for each value in every session, and counts those that were refused as the constraint says.
	atOnce := func(state string, statement func(client, value int) string) int {
		var all sync.WaitGroup
		var mu sync.Mutex
		refused := 0
		for c, s := range sessions {
			all.Go(func() {
				for v := 1; v <= values; v++ {
					_, err := s.Exec(t.Context(), statement(c, v))
					var said *pgconn.PgError
					if errors.As(err, &said) && said.Code == state {
						mu.Lock()
						refused++
						mu.Unlock()
					} else if err != nil {
						t.Errorf("%s: %v", statement(c, v), err)
					}
				}
			})
		}
		all.Wait()
		return refused
	}
	counted := func(query string) (n int) {
		if err := sessions[1].QueryRow(t.Context(), query).Scan(&n); err != nil {
			t.Fatalf("%s: %v", query, err)
		}
		return n
	}
	refused := atOnce("23505", func(c, v int) string { return fmt.Sprintf("INSERT INTO badges VALUES (%d, %d)", c*100+v, v) })
	if n := counted("SELECT count(*) FROM badges"); n != values || refused != (clients-1)*values {
		t.Errorf("%d rows have %d values, and %d were refused", n, values, refused)
	}
	atOnce("23503", func(c, v int) string {
		if c == 0 {
			return fmt.Sprintf("DELETE FROM crews WHERE id = %d", values+1-v)
		}
		return fmt.Sprintf("INSERT INTO sailors VALUES (%d, %d)", c*100+v, v)
	})
	if n := counted("SELECT count(*) FROM sailors AS s LEFT JOIN crews AS c ON c.id = s.crew WHERE c.id IS NULL"); n != 0 {
		t.Errorf("%d sailors have a crew that isn't there", n)
	}
	if gone := values - counted("SELECT count(*) FROM crews"); gone == 0 {
		t.Log("every crew had sailors before it could be deleted")
	}
}
