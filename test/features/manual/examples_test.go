package manual

import (
	"bufio"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const root = "../../.."

var rewrite = flag.Bool("rewrite", false, "update the results that the pages show")

var fencedBlock = regexp.MustCompile("(?ms)^```([^\n]*)\n(.*?)^```$")

// page runs the blocks of one file against one cluster.
type page struct {
	t        *testing.T
	node     *process.Node
	started  bool
	postgres string   // the URL of the upstream server
	replace  []string // pairs of an address in the page and the test's own
}

func newPage(t *testing.T) *page {
	n := process.New(t)
	return &page{t: t, node: n, replace: []string{
		"bin/millrace", n.Program, "/tmp/", t.TempDir() + "/", "127.0.0.1:7071", n.Gossip, "127.0.0.1:7080", n.HTTP,
		"-f examples/", "-f " + filepath.Join(root, "examples") + "/",
	}}
}

func (p *page) run(path string) {
	path = filepath.Join(root, path)
	content, err := os.ReadFile(path)
	if err != nil {
		p.t.Fatal(err)
	}
	text := string(content)
	blocks := fencedBlock.FindAllStringSubmatchIndex(text, -1)
	var rewritten strings.Builder
	copied, compared := 0, 0
	for i, b := range blocks {
		kind, code := text[b[2]:b[3]], strings.NewReplacer(p.replace...).Replace(text[b[4]:b[5]])
		if i+1 == len(blocks) || text[blocks[i+1][2]:blocks[i+1][3]] != "output" {
			if out, err := p.block(kind, code); err != nil {
				p.t.Fatalf("%s\n%v\n%s", code, err, out)
			}
			continue
		}
		from, to := blocks[i+1][4], blocks[i+1][5]
		rewritten.WriteString(text[copied:from] + p.awaitOutput(kind, code, text[from:to]))
		copied, compared = to, compared+1
	}
	if compared == 0 {
		p.t.Error("the page shows no result")
	}
	if *rewrite {
		if err := os.WriteFile(path, []byte(rewritten.String()+text[copied:]), 0o644); err != nil {
			p.t.Fatal(err)
		}
	}
}

// awaitOutput repeats a block until it prints want. With -rewrite it accepts any output once sinks and notifications have had time to arrive.
func (p *page) awaitOutput(kind, code, want string) (got string) {
	const settled = 8 * time.Second
	began := time.Now()
	process.Eventually(p.t, func() (err error) {
		if got, err = p.block(kind, code); err != nil || got != want && !(*rewrite && time.Since(began) > settled) {
			return fmt.Errorf("%sprinted\n%sinstead of\n%s(error: %v)", code, got, want, err)
		}
		return nil
	})
	return got
}

func (p *page) block(kind, code string) (string, error) {
	switch kind {
	case "sql":
		return p.output(exec.Command(p.node.Program, "sql", "-c", code))
	case "sql postgresql":
		_, err := process.Query(p.postgres, code)
		return "", err
	case "sh":
		return p.output(exec.Command("bash", "-ec", code))
	case "sh fails":
		return p.output(exec.Command("bash", "-c", "! (\n"+code+")"))
	case "sh serve":
		return "", p.serve(code)
	}
	return "", nil
}

var trailingBlanks = regexp.MustCompile(`(?m) +$`)

func (p *page) output(cmd *exec.Cmd) (string, error) {
	if !p.started { // a recipe assumes a running node
		p.started = true
		p.node.Restart()
	}
	cmd.Env = append(os.Environ(), "MILLRACE_ADDR="+p.node.GRPC)
	out, err := cmd.CombinedOutput()
	return strings.TrimRight(trailingBlanks.ReplaceAllString(string(out), ""), "\n") + "\n", err
}

// serve runs a serve command. The page's first node gets the test's addresses instead of the default ones.
func (p *page) serve(code string) error {
	args := strings.Fields(code)
	if n := p.node; !p.started {
		p.started = true
		args = slices.Concat(args, []string{"--listen", n.GRPC, "--gossip", n.Gossip, "--http", n.HTTP, "--pg", n.PG, "--kafka", n.Kafka})
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	p.t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	defer time.AfterFunc(process.Timeout, func() { cmd.Process.Kill() }).Stop()
	_, err = bufio.NewReader(stdout).ReadString('\n')
	return err
}

func TestExamples(t *testing.T) {
	for _, path := range []string{"README.md", "docs/tutorial.md", "docs/loading.md", "docs/recipes/deduplication.md", "docs/recipes/top-n.md", "docs/recipes/sessions.md", "docs/recipes/changing-views.md", "docs/recipes/background-jobs.md",
		"docs/recipes/fraud-alert.md", "docs/sql/geospatial.md", "docs/sql/word_search.md", "docs/dashboards.md", "docs/prometheus.md", "docs/projects.md"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			newPage(t).run(path)
		})
	}
}

// A second Millrace node is the Kafka cluster of the recipe.
func TestKafkaRecipe(t *testing.T) {
	t.Parallel()
	old, p := process.Start(t), newPage(t)
	old.SQL("CREATE STREAM orders (item TEXT, amount BIGINT); INSERT INTO orders VALUES ('tea', 4), ('tea', 2)")
	p.replace = append(p.replace, "kafka1:9092", old.Kafka)
	p.run("docs/recipes/kafka.md")
}

// The recipe needs curl.
func TestSystemLogAlertsRecipe(t *testing.T) {
	systems.Require(t)
	newPage(t).run("docs/recipes/log-alerts.md")
}

func TestSystemCDCRecipe(t *testing.T) {
	postgres := systems.Start(t, "postgresql").Get("POSTGRESQL_URL")
	address, err := url.Parse(postgres)
	if err != nil {
		t.Fatal(err)
	}
	p := newPage(t)
	p.postgres, p.replace = postgres, append(p.replace, "127.0.0.1:5432", address.Host)
	p.run("docs/recipes/cdc.md")
}
