package process

import (
	"os/exec"
	"strings"
	"testing"
)

// The Makefile runs this test to build the binaries.
func TestBinaries(t *testing.T) {
	for _, path := range []string{Binary(t), FaultyBinary(t)} {
		if out, err := exec.Command(path, "version").CombinedOutput(); err != nil || !strings.HasPrefix(string(out), "millrace ") {
			t.Errorf("%s version: %v\n%s", path, err, out)
		}
	}
}
