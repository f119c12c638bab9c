package kafka

import (
	"os"
	"strings"
	"testing"
)

func TestIgnoredConfigsAreListed(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/ignored.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## Kafka")
	for _, s := range topicSettings {
		if listed := strings.Contains(section, "`"+s.name+"`"); listed != strings.HasPrefix(s.doc, noEffect) {
			t.Errorf("%s: the manual lists it as ignored: %v; its documentation is %q", s.name, listed, s.doc)
		}
	}
}
