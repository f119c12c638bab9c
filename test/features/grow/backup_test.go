package grow_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// A continuous backup and a standby run through a growth and the widening of everything. The standby and a fresh restore must both have the
// widths and the data, and accept more.
func TestBackupAndStandbyAcrossGrowth(t *testing.T) {
	t.Parallel()
	c, archive, standby := startCluster(t, 1, 2), t.TempDir(), process.New(t)
	c.SQL("CREATE STREAM s (k bigint) WITH (key = 'k'); CREATE TABLE t (k bigint PRIMARY KEY, n bigint)")
	c.SQL("CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM s GROUP BY k")
	write := func(c *cluster) {
		c.SQL("INSERT INTO s SELECT generate_series(1, 100)")
		c.SQL("INSERT INTO t SELECT generate_series(1, 100), 1 ON CONFLICT (k) DO UPDATE SET n = t.n + 1")
	}
	background := func(args ...string) (output string, stop func()) {
		out, err := os.Create(filepath.Join(t.TempDir(), "output"))
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		cmd := exec.CommandContext(t.Context(), c.Program, append(args, "--json")...)
		cmd.Stdout, cmd.Stderr = out, out
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		stop = func() {
			_ = cmd.Process.Kill() // it may have exited
			_ = cmd.Wait()
		}
		t.Cleanup(stop)
		return out.Name(), stop
	}
	_, stopBackup := background("backup", archive, "--every", "1s", "--addr", c.GRPC)
	applied, stopStandby := background("restore", archive, "--follow", "--data", standby.Dir)
	catchUp := func() {
		after := time.Now()
		process.Eventually(t, func() error {
			text, err := os.ReadFile(applied)
			for line := range strings.Lines(string(text)) {
				var report struct{ At time.Time }
				if json.Unmarshal([]byte(line), &report) == nil && report.At.After(after) {
					return nil
				}
			}
			return fmt.Errorf("the standby has printed %q (%v)", text, err)
		})
	}
	write(c)
	catchUp()
	c.grow(8)
	c.SQL("CREATE TABLE narrow WITH (partitions = 4) AS SELECT generate_series(1, 100) AS k")
	write(c)
	catchUp()
	c.grow(8, "--widen")
	write(c)
	catchUp()
	stopBackup()
	stopStandby()
	for _, n := range []*process.Node{standby, process.New(t)} {
		if stdout, stderr, status := run(t, "restore", archive, "--live", "--data", n.Dir); status != 0 {
			t.Fatalf("restore: %s%s", stdout, stderr)
		}
		n.Restart()
		restored := &cluster{Node: n, t: t}
		write(restored)
		for _, name := range []string{"v", "t"} {
			restored.awaitEqual("SELECT count(*), min(n), max(n) FROM "+name, "SELECT 100, 4, 4")
		}
		restored.awaitEqual("SELECT count(*) FROM narrow", "SELECT 100")
		if s, table, v := restored.width("STREAMS", "s"), restored.width("TABLES", "t"), restored.width("VIEWS", "v"); s != 8 || table != 8 || v != 8 {
			t.Errorf("the restored objects have %d, %d and %d partitions", s, table, v)
		}
	}
}
