//go:build upgrade

package upgrade

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/test/kit/systems"
)

// previous is the release from which a rolling upgrade is supported.
var previous = releases[len(releases)-1]

// checkout extracts the previous release's source from git into a new directory.
func checkout(t *testing.T) string {
	t.Helper()
	root, err := systems.Root()
	must(t, err)
	if err := exec.Command("git", "-C", root, "cat-file", "-e", previous+"^{commit}").Run(); err != nil {
		t.Skipf("needs the git history with commit %s: %v", previous, err)
	}
	dir, archive := t.TempDir(), filepath.Join(t.TempDir(), "source.tar.gz")
	run(t, "git", "-C", root, "archive", "--output", archive, previous)
	unpack(t, archive, dir)
	return dir
}

// testTags are those of the Makefile, so that the previous release reuses the compiled libraries.
const testTags = "-tags=invariants,pebblegozstd"

var builtPrevious string

// previousBinary returns MILLRACE_PREVIOUS_BINARY if that is set, and otherwise builds the previous release into bin/.
func previousBinary(t *testing.T) string {
	t.Helper()
	if path := cmp.Or(os.Getenv("MILLRACE_PREVIOUS_BINARY"), builtPrevious); path != "" {
		return path
	}
	root, err := systems.Root()
	must(t, err)
	path := filepath.Join(root, "bin", "millrace-"+previous)
	run(t, "go", "-C", checkout(t), "build", "-trimpath", testTags, "-ldflags=-s -w", "-o", path, "./cmd/millrace")
	builtPrevious = path
	return path
}
