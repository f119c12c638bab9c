package process

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/millrace/millrace/test/kit/faulty"
	"github.com/millrace/millrace/test/kit/systems"
)

// Binary returns the path of the binary under test: MILLRACE_BINARY if that is set, and otherwise bin/millrace-test, which it builds.
// Tests that run with -race get a binary with the race detector, and fail if a node reports a race.
func Binary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("MILLRACE_BINARY"); path != "" {
		return located(t, path, nil)
	}
	path, err := build()
	return located(t, path, err)
}

// FaultyBinary returns the path of a binary with the switches of package faulty, which step its clock, shorten its intervals and make its disk fail.
// It is MILLRACE_FAULTY_BINARY if that is set, and otherwise bin/millrace-test-faulty, which it builds.
func FaultyBinary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("MILLRACE_FAULTY_BINARY"); path != "" {
		return located(t, path, nil)
	}
	path, err := buildFaulty()
	return located(t, path, err)
}

func located(t testing.TB, path string, err error) string {
	t.Helper()
	if err == nil {
		_, err = os.Stat(path) // go test records this, and does not reuse a cached result after the binary has changed
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var buildFaulty = sync.OnceValues(func() (string, error) {
	root, err := systems.Root()
	if err != nil {
		return "", err
	}
	lock, err := os.Open(filepath.Join(root, "test", "kit", "faulty"))
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	path := filepath.Join(root, "bin", "millrace-test-faulty")
	return path, faulty.Build(root, path)
})

var build = sync.OnceValues(func() (string, error) {
	root, err := systems.Root()
	if err != nil {
		return "", err
	}
	// The path is fixed so that go build skips linking when the binary is current. The lock serializes the packages of one go test run.
	// It must not be on go.mod, which the go command locks itself.
	path, mode, env := filepath.Join(root, "bin", "millrace-test"), "-tags=invariants,pebblegozstd", os.Environ()
	if raced {
		// These are the Makefile's settings for -race, so the packages that it has compiled are reused.
		path, mode, env = path+"-race", "-race", append(env, "CGO_CFLAGS=-O0")
	}
	cmd := exec.Command("flock", "test/kit/process", "go", "build", "-ldflags=-s -w", mode, "-o", path, "./cmd/millrace")
	cmd.Dir, cmd.Env = root, env
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building millrace: %w\n%s", err, out)
	}
	return path, nil
})
