package internaltable

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Every internal table and stream that the node's source defines must be declared here, and nowhere else.
func TestReservedNamesAreComplete(t *testing.T) {
	definition := regexp.MustCompile(`CREATE (?:TABLE|STREAM) (_\w+)|(?:Table|Stream) += "(_\w+)"`)
	found := 0
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if path == filepath.Join("..", "..", "connect") {
			return fs.SkipDir // connectors define tables in other systems
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, m := range definition.FindAllStringSubmatch(string(source), -1) {
			if found++; filepath.Base(path) != "internaltable.go" || !IsReserved(m[1]+m[2]) {
				t.Errorf("%s defines %s, which belongs in package internaltable", path, m[1]+m[2])
			}
		}
		return err
	})
	if err != nil || found < 8 {
		t.Errorf("found %d definitions: %v", found, err)
	}
}

func TestDefinitionsCreateTheirNames(t *testing.T) {
	for name := range definitions {
		if words := strings.Fields(Definition(name)); len(words) > 0 && words[2] != name {
			t.Errorf("the definition of %s creates %s", name, words[2])
		}
	}
}
