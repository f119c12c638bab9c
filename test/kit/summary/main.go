// Command summary reads the output of "go test -json". It prints each package's result and time, the output of failed tests, and what is running while
// no package finishes. It ends with the slowest packages and tests, and with the reasons why tests were skipped. It exits with status 1 if anything failed.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// event is a line of the input; see "go doc test2json".
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

type test struct{ pkg, name string }

type summary struct {
	out      io.Writer
	running  map[test][]string // the output of each test so far
	passed   map[test]bool
	skipped  map[test]string // with the reason
	failed   []string
	progress progress
	slow     []event // the packages and top-level tests that took at least slowSeconds
}

// The summary lists up to maxSlow packages, and as many tests, that took at least slowSeconds.
const (
	slowSeconds = 10
	maxSlow     = 10
)

// location is the prefix that package testing gives to a message.
var location = regexp.MustCompile(`^\s*\S+\.go:\d+: `)

func main() {
	if !summarize(os.Stdin, os.Stdout) {
		os.Exit(1)
	}
}

// summarize reports whether at least one test passed and none failed.
func summarize(in io.Reader, out io.Writer) bool {
	s := &summary{out: out, running: map[test][]string{}, passed: map[test]bool{}, skipped: map[test]string{}}
	s.progress.begin()
	defer s.progress.silence.Stop()
	for lines := readLines(in); lines != nil; {
		select {
		case line, more := <-lines:
			var e event
			if !more {
				lines = nil
			} else if json.Unmarshal(line, &e) == nil {
				s.add(e)
			} else {
				out.Write(line)
			}
		case <-s.progress.silence.C:
			fmt.Fprintln(out, s.progress.report(len(s.passed)))
		}
	}
	s.print()
	return len(s.failed) == 0 && len(s.passed) > 0
}

// readLines returns the lines of a reader, of any length, and closes the channel at its end.
func readLines(in io.Reader) <-chan []byte {
	lines := make(chan []byte)
	go func() {
		defer close(lines)
		for r := bufio.NewReader(in); ; {
			line, err := r.ReadBytes('\n')
			if lines <- line; err != nil {
				return
			}
		}
	}()
	return lines
}

func (s *summary) add(e event) {
	s.progress.add(e)
	t := test{e.Package, e.Test}
	if e.Elapsed >= slowSeconds && !strings.Contains(e.Test, "/") {
		s.slow = append(s.slow, e)
	}
	switch {
	case e.Action == "build-output":
		fmt.Fprint(s.out, e.Output)
	case e.Action == "output" && e.Test == "":
		if e.Output != "PASS\n" && !strings.HasSuffix(e.Output, "[no test files]\n") {
			fmt.Fprint(s.out, e.Output)
		}
	case e.Action == "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			s.running[t] = append(s.running[t], e.Output)
		}
	case e.Action == "fail":
		s.failed = append(s.failed, strings.TrimSpace(e.Package+" "+e.Test)+lastMessage(s.running[t]))
		// A panic or a timeout fails the package, and leaves its output with tests that never finish.
		for other, output := range s.running {
			if other == t || e.Test == "" && other.pkg == e.Package {
				fmt.Fprint(s.out, strings.Join(output, ""))
				delete(s.running, other)
			}
		}
	case e.Action == "pass" && e.Test != "":
		s.passed[t] = true
		delete(s.running, t)
	case e.Action == "skip" && e.Test != "":
		if _, again := s.skipped[t]; !again {
			s.skipped[t] = reasonIn(s.running[t])
		}
		delete(s.running, t)
	}
}

// reasonIn returns the last message in the output of a skipped test.
func reasonIn(output []string) string {
	for _, line := range slices.Backward(output) {
		if prefix := location.FindString(line); prefix != "" {
			return strings.TrimSpace(line[len(prefix):])
		}
	}
	return "no reason was given"
}

// lastMessage returns the first lines of the last message from a test file. It is usually the cause of a failure, which server logs then push out of sight.
func lastMessage(output []string) string {
	for i, line := range slices.Backward(output) {
		if !strings.Contains(location.FindString(line), "_test.go:") {
			continue
		}
		message := fmt.Sprintf("\n    %.300s", strings.TrimSpace(line))
		for _, next := range output[i+1 : min(i+3, len(output))] { // often the actual and the expected value
			if !strings.HasPrefix(next, "        ") {
				break
			}
			message += fmt.Sprintf("\n      %.300s", strings.TrimSpace(next))
		}
		return message
	}
	return ""
}

func (s *summary) print() {
	// A test may be skipped in one run, for example with -short, and pass in another.
	maps.DeleteFunc(s.skipped, func(t test, _ string) bool { return s.passed[t] })
	byReason := map[string][]string{}
	for t, reason := range s.skipped {
		byReason[reason] = append(byReason[reason], t.name)
	}
	fmt.Fprintln(s.out)
	s.printSlowest("packages", func(e event) bool { return e.Test == "" })
	s.printSlowest("tests", func(e event) bool { return e.Test != "" })
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		names := byReason[reason]
		fmt.Fprintf(s.out, "skipped %d (such as %s): %s\n", len(names), slices.Min(names), reason)
	}
	for _, name := range s.failed {
		fmt.Fprintln(s.out, "failed:", name)
	}
	fmt.Fprintf(s.out, "%d passed, %d failed, %d skipped\n", len(s.passed), len(s.failed), len(s.skipped))
}

func (s *summary) printSlowest(kind string, include func(event) bool) {
	slow := slices.DeleteFunc(slices.Clone(s.slow), func(e event) bool { return !include(e) })
	if len(slow) == 0 {
		return
	}
	slices.SortFunc(slow, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	fmt.Fprintf(s.out, "slowest %s:\n", kind)
	for _, e := range slow[:min(len(slow), maxSlow)] {
		fmt.Fprintf(s.out, "%5.0f s  %s\n", e.Elapsed, strings.TrimSpace(e.Package+" "+e.Test))
	}
}
