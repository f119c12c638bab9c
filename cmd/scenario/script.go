// Package scenario runs tests that are text files: records and statements in, rows, changes and alerts out. It serves millrace test, and the
// scenarios of the SQL features in test/features/scenarios.
//
// Each script gets a real node in this process, with one partition and its stores in memory. docs/projects/testing.md describes the format.
package scenario

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const separator = "----"

// hasInput lists the commands, and says whether lines of input follow.
var hasInput = map[string]bool{"sql": true, "send": true, "follow": false, "counts": false, "clock": false, "advance": false, "watermark": false, "alerts": false}

// Command is one step of a script.
type Command struct {
	Line             int // from 1
	Name, Arguments  string
	Input            []string
	Expected, Actual []string

	before    []string // comments and empty lines
	separated bool
}

// Script is a test file.
type Script struct {
	Path     string
	Commands []*Command
	after    []string
}

func isBlank(line string) bool { return strings.TrimSpace(line) == "" }

func isComment(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") }

func isSeparator(line string) bool { return strings.TrimSpace(line) == separator }

// firstWord splits a line after its first word.
func firstWord(line string) (word, rest string) {
	word, rest, _ = strings.Cut(strings.ReplaceAll(strings.TrimSpace(line), "\t", " "), " ")
	return word, strings.TrimSpace(rest)
}

// Parse reads a script.
func Parse(path, text string) (*Script, error) {
	s, lines := &Script{Path: path}, strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	at := 0
	until := func(ends func(line string) bool) []string {
		from := at
		for at < len(lines) && !ends(lines[at]) {
			at++
		}
		return lines[from:at]
	}
	for {
		c := &Command{before: until(func(line string) bool { return !isBlank(line) && !isComment(line) })}
		if at == len(lines) {
			s.after = c.before
			break
		}
		c.Name, c.Arguments = firstWord(lines[at])
		at++
		input, known := hasInput[c.Name]
		if c.Line = at; !known {
			return nil, fmt.Errorf("%s:%d: unknown command %.40q; use %s, and note that an empty line ends a command", path, at, c.Name, strings.Join(slices.Sorted(maps.Keys(hasInput)), ", "))
		}
		c.Input = until(func(line string) bool { return !input || isSeparator(line) || isBlank(line) })
		if c.separated = at < len(lines) && isSeparator(lines[at]); c.separated {
			at++
			c.Expected = until(isBlank)
		}
		s.Commands = append(s.Commands, c)
	}
	if len(s.Commands) == 0 {
		return nil, fmt.Errorf("%s: the test has no command", path)
	}
	return s, nil
}

// Passed reports whether a command that has run gave the expected output. Spaces at the end of a line do not count, because editors remove them.
func (c *Command) Passed() bool {
	return slices.EqualFunc(c.Expected, c.Actual, func(a, b string) bool { return strings.TrimRight(a, " \t") == strings.TrimRight(b, " \t") })
}

func (c *Command) String() string { return strings.TrimSpace(c.Name + " " + c.Arguments) }

// Failures describes the commands whose output was not the expected one. It is empty if there is none.
func (s *Script) Failures() string {
	var out strings.Builder
	indented := func(lines []string) string { return "    " + cmp.Or(strings.Join(lines, "\n    "), "(nothing)") + "\n" }
	for _, c := range s.Commands {
		if !c.Passed() {
			fmt.Fprintf(&out, "%s:%d: %v\n  expected:\n%s  actual:\n%s", s.Path, c.Line, c, indented(c.Expected), indented(c.Actual))
		}
	}
	return out.String()
}

// Rewritten returns the script with the actual output as its expectations.
func (s *Script) Rewritten() string {
	var lines []string
	open := false // a further line would count as expected output
	add := func(more ...string) {
		if open && len(more) > 0 && !isBlank(more[0]) {
			lines = append(lines, "")
		}
		lines, open = append(lines, more...), false
	}
	for _, c := range s.Commands {
		add(slices.Concat(c.before, []string{c.String()}, c.Input)...)
		if c.separated || len(c.Actual) > 0 {
			lines, open = append(append(lines, separator), c.Actual...), true
		}
	}
	add(s.after...)
	return strings.Join(lines, "\n") + "\n"
}
