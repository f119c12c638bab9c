package mysql_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// TestSystemScenarios runs testdata/scenarios.txt, which explains its directives. The scenarios run concurrently in one capture, so they also show that a
// table which stops or pauses does not disturb the others.
func TestSystemScenarios(t *testing.T) {
	text, err := os.ReadFile("testdata/scenarios.txt")
	if err != nil {
		t.Fatal(err)
	}
	eachFlavor(t, func(t *testing.T, f flavor) {
		server := f.shared(t)
		node := newCluster(t, newUpstream(t, server).address, "test").Node
		var alone []func()
		var running sync.WaitGroup
		slots := make(chan struct{}, 12)
		for _, block := range strings.Split(string(text), "\n== ")[1:] {
			title, script, _ := strings.Cut(block, "\n")
			name, tags, _ := strings.Cut(title, " ")
			if strings.Contains(tags, "only") && !strings.Contains(tags, f.script) {
				continue
			}
			run := func() {
				t.Run(name, func(t *testing.T) {
					s := &scenario{cluster: cluster{node, t}, up: newUpstream(t, server), table: name}
					for line := range strings.Lines(script) {
						s.step(strings.TrimSpace(line))
					}
					s.run("DROP TABLE IF EXISTS " + name)
				})
			}
			if strings.Contains(tags, "alone") {
				alone = append(alone, run)
				continue
			}
			running.Go(func() {
				slots <- struct{}{}
				defer func() { <-slots }()
				run()
			})
		}
		running.Wait()
		for _, run := range alone {
			run()
		}
	})
}

type scenario struct {
	cluster
	up      *upstream
	other   *upstream
	table   string
	message string // of the last failure
}

var remedies = regexp.MustCompile(`ALTER TABLE \w+ (RESYNC|(DROP|RENAME) COLUMN "\w+"( TO "\w+")?|ADD COLUMN "\w+" \w+)`)

func (s *scenario) step(line string) {
	s.t.Log(line)
	verb, rest, _ := strings.Cut(strings.NewReplacer("$T", s.table, "$DB", s.up.database).Replace(line), " ")
	switch verb {
	case "", "#":
	case "up":
		s.up.run(rest)
	case "other":
		if s.other == nil {
			s.other = s.up.session()
		}
		s.other.run(rest)
	case "sql":
		s.run(rest)
	case "capture":
		columns, options, _ := strings.Cut(rest, "WITH ")
		s.run(fmt.Sprintf("CREATE TABLE %s %s WITH (%s connection = db, table = '%s.t')", s.table, columns, options, s.up.database))
		s.catchUp(s.up, s.table)
	case "refused":
		columns, want, _ := strings.Cut(rest, "=> ")
		if got := s.refusal(fmt.Sprintf("CREATE TABLE %s %s WITH (connection = db, table = '%s.t')", s.table, columns, s.up.database)); !strings.Contains(got, want) {
			s.t.Fatalf("got %q, want %q", got, want)
		}
	case "pause", "resume":
		s.run("ALTER TABLE " + s.table + " " + verb)
	case "same":
		if rest == "" {
			rest = "*"
		}
		s.awaitRows(s.up, s.table, "SELECT * FROM "+s.table, s.up.query("SELECT "+rest+" FROM t"))
	case "rows":
		process.Eventually(s.t, func() error {
			if got := strings.Join(lines(s.SQL("SELECT * FROM %s", s.table)), " ; "); got != rest {
				return fmt.Errorf("got %s, want %s", got, rest)
			}
			return nil
		})
	case "wait":
		s.catchUp(s.up, s.table)
	case "dead":
		s.awaitRows(s.up, s.table, "SELECT count(*) > 0 FROM dead_letters('"+s.table+"')", [][]string{{"t"}})
		if got := s.status(s.table)["last_error"]; !strings.Contains(got, rest) {
			s.t.Fatalf("last_error is %q, want %q", got, rest)
		}
	case "failed":
		s.message = s.awaitFailure(s.table, rest)
	case "remedy":
		for _, statement := range remedies.FindAllString(s.message, -1) {
			s.t.Log(statement)
			s.run(statement)
		}
	case "unresolved":
		_, _ = s.Try("ALTER TABLE " + s.table + " RESYNC") // the status is checked instead
		s.message = s.awaitFailure(s.table, rest)
	case "verify":
		if got := s.verify(s.table); got != rest {
			s.t.Fatalf("VERIFY TABLE found %s, want %s", got, rest)
		}
	case "nosnapshot":
		if n := s.snapshots(s.table); n > 0 {
			s.t.Fatalf("the connector took %d snapshots", n)
		}
	default:
		s.t.Fatalf("unknown directive %q", verb)
	}
}
