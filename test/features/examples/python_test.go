package examples

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// consumerExample is an example with a Python program.
type consumerExample struct {
	*run
	python string // an interpreter that has psycopg
}

func startConsumerExample(t *testing.T, name string) *consumerExample {
	python := systems.Install(t, "orms")["ORM_PYTHON"]
	return &consumerExample{start(t, name, "1s"), python}
}

// consume runs the example's consumer with the command that the demo prints, and returns a function that reads a line of its output.
// The function returns "" once the output has ended.
func (r *consumerExample) consume(args ...string) (readLine func() string) {
	r.t.Helper()
	source := r.get(r.Await(`curl -s (\S+) `))
	ctx, cancel := context.WithTimeout(context.Background(), process.Timeout)
	cmd := exec.CommandContext(ctx, r.python, append([]string{"-", r.Await(`python3 - (\S+)\n`)}, args...)...)
	cmd.Stdin = strings.NewReader(source)
	out, err := cmd.StdoutPipe()
	if cmd.Stderr = cmd.Stdout; err == nil {
		err = cmd.Start()
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // a subscriber ends only by being killed
	})
	lines := bufio.NewScanner(out)
	return func() string {
		lines.Scan()
		return lines.Text()
	}
}

func (r *consumerExample) get(url string) string {
	r.t.Helper()
	response, err := http.Get(url)
	if err != nil {
		r.t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		r.t.Fatalf("%s: %s %v", url, response.Status, err)
	}
	return string(body)
}
