package test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// withoutMainPath lists the packages under features that make test leaves out, with the reason.
var withoutMainPath = map[string]string{
	"features/browser":  "needs Chromium",
	"features/sdk":      "needs Python and Node.js",
	"features/remedies": "checks messages, and has no feature of its own",
}

// A name that matches no test is no error for go test, so a renamed test would drop out of make test unnoticed.
func TestMainPaths(t *testing.T) {
	t.Parallel()
	list, err := os.ReadFile("main-paths.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for line := range strings.Lines(string(list)) {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		listed[words[0]] = true
		sources := testSources(t, words[0])
		for _, name := range words[1:] {
			if !slices.ContainsFunc(sources, func(text string) bool { return strings.Contains(text, "\nfunc "+name+"(") }) {
				t.Errorf("main-paths.txt names %s, which %s does not have", name, words[0])
			}
		}
	}
	features, err := filepath.Glob("features/*")
	if err != nil || len(features) == 0 {
		t.Fatalf("found no features: %v", err)
	}
	for _, dir := range features {
		if listed[dir] == (withoutMainPath[dir] != "") {
			t.Errorf("%s must be either in main-paths.txt or in withoutMainPath", dir)
		}
	}
}

func testSources(t *testing.T, dir string) (texts []string) {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(text))
	}
	return texts
}
