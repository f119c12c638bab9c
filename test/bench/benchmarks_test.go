package main

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A pattern that matches nothing would let go test succeed without measuring anything.
func TestPresets(t *testing.T) {
	for _, m := range benchmarks {
		presets := m.arguments(nil)
		if m.run != nil {
			flags := flag.NewFlagSet(m.name, flag.ContinueOnError)
			new(options).declare(flags)
			if err := flags.Parse(presets); err != nil || flags.NArg() > 0 {
				t.Errorf("%s: %v, with the arguments %q", m.name, err, flags.Args())
			}
			continue
		}
		pattern, _, _ := strings.Cut(presets[1], "/")
		if !slices.ContainsFunc(testFunctions(t, m.dir), regexp.MustCompile(pattern).MatchString) {
			t.Errorf("%s: nothing in %s matches %s", m.name, m.dir, pattern)
		}
	}
}

func testFunctions(t *testing.T, dir string) (names []string) {
	files, err := filepath.Glob(filepath.Join("../..", dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		names = append(names, find(t, file, `(?m)^func ((?:Test|Benchmark)\w+)`)...)
	}
	return names
}

func TestManualNamesExistingBenchmarks(t *testing.T) {
	names := find(t, "../../docs/benchmarks.md", `make bench-(\w+)`)
	if len(names) == 0 {
		t.Fatal("the manual names no benchmark")
	}
	for _, name := range names {
		if _, ok := lookUp(name); !ok && name != "list" {
			t.Errorf("there is no benchmark %s", name)
		}
	}
}

// find returns the first group of each match in a file.
func find(t *testing.T, file, pattern string) (found []string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		found = append(found, match[1])
	}
	return found
}
