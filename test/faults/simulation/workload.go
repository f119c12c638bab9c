package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Workload is a cluster's settings and the steps to run on it. Its text has one step on each line, after a line "cluster" with the settings.
// Steps name objects by handles such as table3, and a step whose objects do not exist is skipped. Any subset of the steps is therefore a
// valid workload, which is what Shrink needs.
type Workload struct {
	Cluster Step
	Steps   []Step
}

// Step is an operation with its arguments.
type Step struct {
	Op   string
	Args map[string]string
}

// Parse reads the text of a workload. Lines that begin with # are comments.
func Parse(text string) (Workload, error) {
	var w Workload
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		s, complete := parseStep(line)
		switch {
		case !complete:
			return w, fmt.Errorf("%q: arguments must have the form name=value", line)
		case s.Op == "cluster":
			w.Cluster = s
		case findOperation(s.Op) == nil:
			return w, fmt.Errorf("%q: unknown operation", line)
		default:
			w.Steps = append(w.Steps, s)
		}
	}
	if w.Cluster.number("nodes") == 0 {
		return w, fmt.Errorf("the workload has no line such as %q", "cluster nodes=3")
	}
	return w, nil
}

// parseStep also reports whether every argument has a value.
func parseStep(line string) (s Step, complete bool) {
	fields := strings.Fields(line)
	s = Step{Op: fields[0], Args: map[string]string{}}
	for _, field := range fields[1:] {
		name, value, _ := strings.Cut(field, "=")
		if value == "" {
			return s, false
		}
		s.Args[name] = value
	}
	return s, true
}

func (w Workload) String() string {
	var b strings.Builder
	for _, s := range append([]Step{w.Cluster}, w.Steps...) {
		fmt.Fprintln(&b, s)
	}
	return b.String()
}

func (s Step) String() string {
	out := s.Op
	for _, name := range slices.Sorted(maps.Keys(s.Args)) {
		out += " " + name + "=" + s.Args[name]
	}
	return out
}

// An argument that is absent is empty, zero or false.

func (s Step) text(name string) string { return s.Args[name] }
func (s Step) flag(name string) bool   { return s.Args[name] == "true" }

func (s Step) number(name string) int {
	n, _ := strconv.Atoi(s.Args[name])
	return n
}

func (s Step) duration(name string) time.Duration {
	d, _ := time.ParseDuration(s.Args[name])
	return d
}
