package are

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestUnicodeAgreesOnASCII checks the search that Unicode word boundaries need against package regexp.
func TestUnicodeAgreesOnASCII(t *testing.T) {
	cases, err := os.ReadFile("testdata/postgres.tsv")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(cases)) {
		part := strings.Split(line, "\t")
		if !IsASCII([]byte(line)) {
			continue
		}
		for _, pattern := range []string{part[0] + `\y`, `\Y` + part[0]} {
			var found [2][]int
			for i := range found {
				re, err := Compile(pattern, Flags{Dot: true, Unicode: i == 1})
				if err == nil {
					found[i], err = re.Find([]byte(part[1]), 0)
				}
				if err != nil {
					t.Fatalf("%s: %v", pattern, err)
				}
			}
			if !slices.Equal(found[0], found[1]) {
				t.Errorf("%s in %q: %v, want %v", pattern, part[1], found[1], found[0])
			}
		}
	}
}
