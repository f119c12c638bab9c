package console

import (
	"strings"
	"testing"
)

// TestTemplatesParse covers the pages that no other test opens, because a node parses a template only when it needs it.
func TestTemplatesParse(t *testing.T) {
	files, err := embedded.ReadDir("templates")
	if err != nil || len(files) == 0 {
		t.Fatalf("%d templates: %v", len(files), err)
	}
	for _, f := range files {
		if parse(strings.TrimSuffix(f.Name(), ".html")).Lookup(f.Name()) == nil {
			t.Errorf("%s was not parsed", f.Name())
		}
	}
}
