package serving

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// TestExpressionsOfParameters executes prepared statements repeatedly, so that they use a cached plan, and checks which rows they select.
func TestExpressionsOfParameters(t *testing.T) {
	n := process.Start(t)
	n.SQL("CREATE TABLE t (k bigint PRIMARY KEY, name text)")
	n.SQL("INSERT INTO t VALUES (3, 'ann'), (5, 'bob'), (7, 'a_n')")
	conn := process.Connect(t, n.URL()).PgConn
	for _, c := range []struct {
		where, value string
		rows         int
	}{
		{"name = lower($1)", "ANN", 1},
		{"name = trim($1)", " bob ", 1},
		{"name = replace($1, 'x', 'b')", "xox", 1},
		{"name = coalesce(nullif($1, ''), 'bob')", "", 1},
		{"$1 = '' OR name = $1", "", 3},
		{"name LIKE $1", "a%", 2},
		{"name ~ $1", "^a.n$", 2},
		{"name = $1::varchar(3)", "bobby", 1},
		{"k = greatest($1::bigint, 5)", "3", 1},
		{"k = $1::bigint AND $1::bigint > 5", "3", 0},
		{"k = $1 AND k > 5", "3", 0},
		{"k = CASE WHEN $1::bigint = 0 THEN 7 ELSE $1::bigint END", "0", 1},
	} {
		name := fmt.Sprint("where ", c.where)
		if _, err := conn.Prepare(t.Context(), name, "SELECT k FROM t WHERE "+c.where, nil); err != nil {
			t.Fatalf("%s: %v", c.where, err)
		}
		for execution := range 4 {
			result := conn.ExecPrepared(t.Context(), name, [][]byte{[]byte(c.value)}, nil, nil).Read()
			if result.Err != nil || len(result.Rows) != c.rows {
				t.Errorf("%s with %q, execution %d: got %d rows and error %v, want %d rows", c.where, c.value, execution+1, len(result.Rows), result.Err, c.rows)
			}
		}
	}
}
