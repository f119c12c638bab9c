package systems

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Server is a running server of another system. It listens on 127.0.0.1 only.
type Server struct {
	system string
	env    []string
	dir    string
	values map[string]string
}

// Start starts a server for this test alone, so the test may kill and restart it. The system is the name of a script without ".sh", and env holds
// NAME=value settings for that script. Start implies Require.
func Start(t testing.TB, system string, env ...string) *Server {
	t.Helper()
	Require(t)
	// t.TempDir is not accessible to the system users that some servers run as.
	dir, err := os.MkdirTemp("", "millrace-"+system+".")
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{system: system, dir: dir, env: append([]string{"DATA=" + dir}, env...)}
	t.Cleanup(func() {
		if err := s.Kill(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			log, _ := os.ReadFile(filepath.Join(dir, "log"))
			t.Logf("end of the log of %s:\n%s", system, log[max(0, len(log)-2000):])
		}
		os.RemoveAll(dir)
	})
	if s.values, err = runScript(system, "start", s.env); err != nil {
		t.Fatal(err)
	}
	return s
}

// shared holds a function for each combination of system and settings that returns its one server.
var shared sync.Map

// Shared returns a server that all tests of this process share, and that stops when the process exits. Tests must not kill it, and must use names of
// their own in it. Shared implies Require.
func Shared(t testing.TB, system string, env ...string) *Server {
	t.Helper()
	Require(t)
	start, _ := shared.LoadOrStore(fmt.Sprint(system, env), sync.OnceValues(func() (*Server, error) {
		values, err := runScript(system, "start", env)
		return &Server{system: system, values: values}, err
	}))
	s, err := start.(func() (*Server, error))()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Install installs the programs of a system without starting a server, and returns the NAME=value lines that its script printed. It implies Require.
func Install(t testing.TB, system string, env ...string) map[string]string {
	t.Helper()
	Require(t)
	values, err := runScript(system, "install", env)
	if err != nil {
		t.Fatal(err)
	}
	return values
}

// Get returns a value that the script printed at the first start, such as POSTGRESQL_URL.
func (s *Server) Get(name string) string {
	value, ok := s.values[name]
	if !ok {
		panic(fmt.Sprintf("%s.sh did not print %s", s.system, name))
	}
	return value
}

// Dir returns the directory with the server's data and its output, "log". A shared server has none.
func (s *Server) Dir() string { return s.dir }

// Kill sends SIGKILL to all processes of the server and waits until they have exited. The data remains.
func (s *Server) Kill() error {
	if s.dir == "" {
		return fmt.Errorf("the shared %s server must not be killed; use Start", s.system)
	}
	file := filepath.Join(s.dir, "supervisor")
	content, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return nil
	}
	var supervisor int
	if _, err := fmt.Sscan(string(content), &supervisor); err != nil {
		return fmt.Errorf("reading %s: %w", file, err)
	}
	pids := processTree(supervisor)
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited already
	}
	for _, pid := range pids {
		for deadline := time.Now().Add(time.Minute); running(pid); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				return fmt.Errorf("process %d of %s did not exit", pid, s.system)
			}
		}
	}
	return os.RemoveAll(file)
}

// Freeze stops or continues all processes of a server that Start has returned.
func (s *Server) Freeze(frozen bool) error {
	content, err := os.ReadFile(filepath.Join(s.dir, "supervisor"))
	var supervisor int
	if err == nil {
		_, err = fmt.Sscan(string(content), &supervisor)
	}
	if err != nil {
		return err
	}
	for _, pid := range processTree(supervisor) {
		if !frozen {
			_ = syscall.Kill(pid, syscall.SIGCONT) // the process may have exited
		}
	}
	return nil
}

// Restart kills the server if it is running, and starts it again with the same data and ports.
func (s *Server) Restart() error {
	if err := s.Kill(); err != nil {
		return err
	}
	_, err := runScript(s.system, "start", s.env)
	return err
}

// processTree stops a process and its descendants, so that none can start another, and returns their IDs.
func processTree(pid int) []int {
	_ = syscall.Kill(pid, syscall.SIGSTOP) // the process may have exited already
	pids := []int{pid}
	children, _ := exec.Command("pgrep", "-P", strconv.Itoa(pid)).Output() // the exit status is 1 without children
	for field := range strings.FieldsSeq(string(children)) {
		if child, err := strconv.Atoi(field); err == nil {
			pids = append(pids, processTree(child)...)
		}
	}
	return pids
}

// running reports whether a process exists. A zombie counts, because PostgreSQL refuses to start while the ID in its lock file exists.
func running(pid int) bool { return syscall.Kill(pid, 0) == nil }

func runScript(system, action string, env []string) (map[string]string, error) {
	root, err := Root()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("bash", filepath.Join(root, "test", "kit", "systems", system+".sh"), action)
	cmd.Env = append(append(os.Environ(), "OWNER="+strconv.Itoa(os.Getpid())), env...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s.sh %s: %w\n%s", system, action, err, &stderr)
	}
	values := map[string]string{}
	for line := range strings.Lines(string(out)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			values[name] = value
		}
	}
	return values, nil
}

// Root returns the root directory of the repository: the nearest directory with a go.mod at or above the working directory.
func Root() (string, error) {
	start, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for dir := start; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
	}
	return "", fmt.Errorf("there is no go.mod in or above %s", start)
}
