//go:build upgrade

package upgrade

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

var suiteFilter = flag.String("suite", ".", "run only these tests of the previous release, as with -run")

// slowTests are the tests of the previous suite that only make test-all runs. They exercise faults and load rather than interfaces.
const slowTests = "^Test(AlterWhileRecordsCome|CutOff|DamagedFolder|Demo|DiskFull|KafkaGroup|LostMajority|Nexmark|OperatorsSurviveFailover|" +
	"ReplaceAtRuntime|TableCompaction|TableStatementsExclude|ThreeNodesAgree|WrongJoin)$"

// TestPreviousSuite runs the previous release's black-box tests, with that release's client, against the current binary. Each difference must be
// listed with its justification in the release's differences.txt. Messages may be reworded, so their text is not compared.
func TestPreviousSuite(t *testing.T) {
	testsize.Slow(t)
	features, original := filepath.Join(checkout(t), "test", "features"), filepath.Join(checkout(t), "test", "features")
	suite, scenarios := filepath.Join(features, "core"), filepath.Join(features, "scenarios")
	adaptSuite(t, suite)
	run(t, "go", "-C", suite, "test", "-c", "-vet=off", testTags, "-ldflags=-s -w", "-o", "suite.test", ".")

	// With -rewrite, a test of golden files records all results instead of stopping at the first difference.
	found := runSuite(t, suite, *suiteFilter)
	// Some tests depend on timing, so a failure counts only if the test fails again.
	if failed := failedTests(found); len(failed) > 0 {
		found = runSuite(t, suite, "^("+strings.Join(failed, "|")+")$")
	}
	maps.Copy(found, runScenarios(t, scenarios))
	maps.Copy(found, goldenDifferences(t, original, features))

	expected := expectedDifferences(t)
	for _, key := range slices.Sorted(maps.Keys(found)) {
		if !expected[key] {
			t.Errorf("%s\n%s", key, found[key])
		}
	}
	for key := range expected {
		if _, ok := found[key]; !ok && *suiteFilter == "." {
			t.Errorf("%s is listed, but did not differ", key)
		}
	}
}

// startProcess replaces the beginning of the scenarios' startNode, which would otherwise run the previous release's own code.
const startProcess = `if len(configure) > 0 {
		t.Fatal("this test configures a node within its own process")
	}
	n := process.Start(t, "--name", "n1", "--partitions", "1", "--memory", "1GiB")
	return node.Addresses{GRPC: n.GRPC, HTTP: n.HTTP, PG: n.PG, Kafka: n.Kafka}
	addresses, stop, err :=`

// runScenarios is runSuite for the previous release's SQL and wire scenarios.
func runScenarios(t *testing.T, dir string) map[string]string {
	const nodePackage = `"github.com/millrace/millrace/node"`
	suiteEdit{"node_test.go", "addresses, stop, err :=", startProcess}.apply(t, dir)
	suiteEdit{"node_test.go", nodePackage, nodePackage + `; "github.com/millrace/millrace/test/kit/process"`}.apply(t, dir)
	// The runner of the SQL scenarios starts its own node of the previous release, so it is directed to the binary instead.
	const dial = "conn, err := grpc.NewClient("
	suiteEdit{"../../../cmd/scenario/run.go", dial, `addresses.GRPC = ctx.Value("binary").(string); ` + dial}.apply(t, dir)
	suiteEdit{"sql_test.go", "script.Run(t.Context(),", `script.Run(context.WithValue(t.Context(), "binary", startNode(t).GRPC),`}.apply(t, dir)
	suiteEdit{"sql_test.go", `"flag"`, `"context"; "flag"`}.apply(t, dir)
	run(t, "go", "-C", dir, "test", "-c", "-vet=off", testTags, "-ldflags=-s -w", "-o", "suite.test", ".")
	return runSuite(t, dir, *suiteFilter)
}

// lacksText replaces !strings.Contains in the previous suite. It accepts any text in place of a phrase of the previous binary, but still compares
// data, identifiers and codes.
const lacksText = `package core

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"sync"
)

var previousBinary = sync.OnceValue(func() []byte {
	b, err := os.ReadFile(%q)
	if err != nil {
		panic(err)
	}
	return b
})

var phrase = regexp.MustCompile("[a-z']+( [a-z']+)+")

func lacksText(s, text string) bool {
	if strings.Contains(s, text) {
		return false
	}
	for _, p := range phrase.FindAllString(text, -1) {
		if words := strings.Fields(p); s != "" && bytes.Contains(previousBinary(), []byte(words[0]+" "+words[1])) {
			return false
		}
	}
	return true
}
`

// suiteEdit replaces a text in a file of the previous suite.
type suiteEdit struct{ file, from, to string }

// suiteEdits are for steps that would wait until their test times out, so that its later steps would not be compared.
var suiteEdits = []suiteEdit{}

func (e suiteEdit) apply(t *testing.T, suite string) {
	path := filepath.Join(suite, e.file)
	b, err := os.ReadFile(path)
	must(t, err)
	if !strings.Contains(string(b), e.from) {
		t.Fatalf("%s of the previous suite does not contain %q", e.file, e.from)
	}
	must(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(b), e.from, e.to)), 0o600))
}

// adaptSuite makes the suite's assertions ignore wording.
func adaptSuite(t *testing.T, suite string) {
	for _, e := range suiteEdits {
		e.apply(t, suite)
	}
	files, err := filepath.Glob(filepath.Join(suite, "*_test.go"))
	must(t, err)
	for _, file := range files {
		b, err := os.ReadFile(file)
		must(t, err)
		text := string(b)
		if strings.Contains(text, "!strings.Contains(") {
			text = strings.ReplaceAll(text, "!strings.Contains(", "lacksText(") + "\nvar _ = strings.Contains // keeps the import in use\n"
		}
		must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	must(t, os.WriteFile(filepath.Join(suite, "wording_test.go"), fmt.Appendf(nil, lacksText, previousBinary(t)), 0o600))
}

// runSuite runs the tests that match a pattern. It returns the output of each failed test by its name, followed by the source positions that it reported.
// The positions keep an expected failure from hiding another one in the same test.
func runSuite(t *testing.T, suite, pattern string) map[string]string {
	cmd := exec.CommandContext(t.Context(), "go", "tool", "test2json", "./suite.test", "-test.v=test2json", "-test.timeout=1h", "-test.parallel=6",
		"-test.run="+pattern, "-test.skip="+testsize.Pick(slowTests, ""), "-rewrite")
	cmd.Dir, cmd.Env = suite, append(os.Environ(), "MILLRACE_BINARY="+process.Binary(t), "MILLRACE_FAULTY_BINARY="+process.FaultyBinary(t))
	out, runErr := cmd.Output()
	output, failures, passed, running := map[string]string{}, map[string]string{}, 0, 0
	position := regexp.MustCompile(`(?m)^ +(\w+_test\.go:\d+): `)
	for events := json.NewDecoder(bytes.NewReader(out)); events.More(); {
		var e struct{ Action, Test, Output string }
		must(t, events.Decode(&e))
		output[e.Test] += e.Output
		switch {
		case e.Test == "":
		case e.Action == "run":
			running++
		case e.Action == "pass":
			running, passed = running-1, passed+1
		case e.Action == "skip":
			running--
		case e.Action == "fail":
			running--
			var positions []string
			for _, m := range position.FindAllStringSubmatch(output[e.Test], -1) {
				if !strings.HasPrefix(m[1], "harness_test.go") && !slices.Contains(positions, m[1]) { // the harness prints the nodes' logs
					positions = append(positions, m[1])
				}
			}
			// A test that failed only because of its subtests needs no key of its own.
			subtestFailed := slices.ContainsFunc(slices.Collect(maps.Keys(failures)), func(key string) bool { return strings.HasPrefix(key, e.Test+"/") })
			if len(positions) > 0 || !subtestFailed {
				failures[strings.Join(append([]string{e.Test}, positions...), " ")] = output[e.Test][:min(len(output[e.Test]), 3000)]
			}
		}
	}
	if running > 0 || runErr != nil && len(failures) == 0 {
		t.Fatalf("the previous suite did not finish: %v\n%s", runErr, out[max(0, len(out)-8000):])
	}
	t.Logf("%d tests and subtests passed, %d failed", passed, len(failures))
	return failures
}

// failedTests returns the names of the top-level tests among the keys of runSuite.
func failedTests(failures map[string]string) (names []string) {
	for key := range failures {
		names = append(names, key[:strings.IndexAny(key+" ", "/ ")])
	}
	return names
}

// goldenDifferences compares the golden files that the suite has rewritten with their originals. The keys are the file and line of a step.
func goldenDifferences(t *testing.T, original, rewritten string) map[string]string {
	differences := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(original), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.HasPrefix(path, "core/testdata/") && !strings.HasPrefix(path, "scenarios/testdata/") {
			return err
		}
		before, after := goldenSteps(t, filepath.Join(original, path)), goldenSteps(t, filepath.Join(rewritten, path))
		if len(before) != len(after) {
			differences[path] = fmt.Sprintf("%d steps instead of %d", len(after), len(before))
			return nil
		}
		line := 1
		for i, step := range before {
			if withoutWording(step) != withoutWording(after[i]) {
				differences[fmt.Sprint(path, ":", line)] = "was:\n" + step + "\nis:\n" + after[i]
			}
			line += strings.Count(step, "\n") + 2
		}
		return nil
	}))
	return differences
}

func goldenSteps(t *testing.T, path string) []string {
	b, err := os.ReadFile(path)
	must(t, err)
	return strings.Split(string(b), "\n\n")
}

var (
	message = regexp.MustCompile(`(?m)\b((?:error|ERROR|FATAL|WARNING|NOTICE) [0-9A-Z]{5}):.*$`)
	explain = regexp.MustCompile(`(?m)^EXPLAIN\b`)
)

// withoutWording reduces each message in a step to its severity and SQLSTATE. The text of EXPLAIN is for people, so it only has to succeed or fail as before.
func withoutWording(step string) string {
	step = message.ReplaceAllString(step, "$1")
	if input, output, ok := strings.Cut(step, "\n----\n"); ok && explain.MatchString(input) && !strings.Contains(input, "JSON") {
		return fmt.Sprint(input, strings.Contains(strings.ToLower(output), "error "))
	}
	return step
}

// expectedDifferences reads the keys in differences.txt. The comment above each group of keys justifies them.
func expectedDifferences(t *testing.T) map[string]bool {
	b, err := os.ReadFile(fixture(previous, "differences.txt"))
	must(t, err)
	keys := map[string]bool{}
	for line := range strings.Lines(string(b)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			keys[line] = true
		}
	}
	return keys
}
