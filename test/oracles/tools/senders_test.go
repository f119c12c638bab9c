package tools

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemSenders runs each sender twice: it first creates its stream, and then appends to it.
func TestSystemSenders(t *testing.T) {
	modules := systems.Install(t, "loggers")["NODE_PATH"]
	n := process.Start(t)
	_, port, _ := net.SplitHostPort(n.HTTP)
	for run := 1; run <= 2; run++ {
		for interpreter, script := range map[string]string{"node": "send.cjs", "ruby": "send.rb"} {
			cmd := exec.Command(interpreter, "testdata/"+script, port)
			cmd.Env = append(os.Environ(), "NODE_PATH="+modules, "no_proxy=localhost")
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%s: %v\n%s", script, err, out)
			}
		}
		for _, source := range []string{"fetched", "indexed", "ruby", "(SELECT message::jsonb->>'n' AS n, message::jsonb->>'text' AS text FROM logs) AS l"} {
			process.Eventually(t, func() error {
				got, err := n.Try(`SELECT count(*), count(DISTINCT n) FROM ` + source + ` WHERE text = 'línea "' || n || '"'`)
				if want := fmt.Sprintf("[[%d 300]]", 300*run); fmt.Sprint(got) != want {
					return fmt.Errorf("%s: %v, %v; want %s", source, got, err, want)
				}
				return nil
			})
		}
	}
}
