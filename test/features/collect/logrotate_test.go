package collect

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// rotatedLog is a log that logrotate rotates with some directives.
type rotatedLog struct {
	name, directives string
	flags            int
	f                *os.File
}

func (l *rotatedLog) reopen(t *testing.T, dir string) {
	l.f.Close()
	var err error
	l.f, err = os.OpenFile(filepath.Join(dir, l.name+".log"), os.O_WRONLY|os.O_CREATE|l.flags, 0o600)
	must(t, err)
}

// TestSystemLogrotate rotates logs with logrotate in its common configurations, while the agent runs, is killed, or is down.
func TestSystemLogrotate(t *testing.T) {
	systems.Install(t, "senders")
	t.Parallel()
	random, n, dir := rand.New(rand.NewPCG(systems.Seed(t), 0)), process.Start(t), t.TempDir()
	logs := []*rotatedLog{
		{name: "create", directives: "create", flags: os.O_APPEND},
		{name: "nocreate", directives: "nocreate"},
		{name: "delayed", directives: "create\ncompress\ndelaycompress", flags: os.O_APPEND},
		{name: "compressed", directives: "create\ncompress"},
		{name: "olddir", directives: "create\nolddir old\ncreateolddir"},
		{name: "extension", directives: "create\nextension .log"},
		{name: "copied", directives: "copytruncate", flags: os.O_APPEND},
		{name: "sparse", directives: "copytruncate"},
		{name: "sparsegz", directives: "copytruncate\ncompress"},
		{name: "copiedextension", directives: "copytruncate\nextension .log", flags: os.O_APPEND},
	}
	config := ""
	for _, l := range logs {
		l.reopen(t, dir)
		defer func() { l.f.Close() }()
		config += fmt.Sprintf("%s {\nrotate 1000\n%s\n}\n", l.f.Name(), l.directives)
	}
	configFile, lines := tempFile(t, "logrotate.conf", config), 0
	write := func(l *rotatedLog) {
		var text strings.Builder
		for range 1 + random.IntN(200) {
			lines++
			fmt.Fprintf(&text, "%s line %d\n", l.name, lines)
		}
		_, err := l.f.WriteString(text.String())
		must(t, err)
	}
	a := startAgent(t, n, "[[file]]\npaths = [%q]", filepath.Join(dir, "*.log"))
	a.awaitBuffered("logs")
	for range systems.Steps(t, 12) {
		for _, l := range logs {
			write(l)
		}
		time.Sleep(time.Duration(random.IntN(600)) * time.Millisecond) // it varies where the rotation falls in the agent's cycle
		switch random.IntN(5) {
		case 0:
			a.Kill()
		case 1, 2:
			a.restart()
		}
		process.Output(t, "logrotate", "--force", "--state", configFile+".state", configFile)
		for _, l := range logs {
			if l.name != "compressed" { // its file has been deleted
				write(l)
			}
			if !strings.Contains(l.directives, "copytruncate") {
				l.reopen(t, dir)
			}
		}
	}
	for range 2 { // the second start must not send anything again
		a.restart()
		for _, l := range logs {
			write(l)
		}
		await(t, n, "SELECT count(DISTINCT message) FROM logs", fmt.Sprint(lines))
		if repeated := n.SQL("SELECT message, array_agg(attributes) FROM logs GROUP BY message HAVING count(*) > 1 ORDER BY message"); len(repeated) > 0 {
			t.Fatalf("%d lines are repeated, from %s to %s", len(repeated), repeated[0], repeated[len(repeated)-1])
		}
	}
}
