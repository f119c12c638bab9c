//go:build upgrade

package upgrade

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestPreviousDirectoryCanBeEncrypted(t *testing.T) {
	n := newCluster(t, previousBinary(t), 1)[0]
	n.Restart()
	n.SQL("CREATE STREAM s (n BIGINT, note TEXT); CREATE MATERIALIZED VIEW v AS SELECT n, max(note) FROM s GROUP BY n")
	n.SQL("INSERT INTO s SELECT g, md5(g::text) FROM generate_series(1, 50000) g")
	n.Kill()
	n.Program, n.Args = process.Binary(t), append(n.Args, "--encryption-key-command", "echo "+strings.Repeat("5", 64))
	for range 2 {
		n.Restart()
		n.Await("SELECT count(*) FROM s JOIN v USING (n) WHERE note = max AND note = md5(n::text)", "[[50000]]")
	}
}
