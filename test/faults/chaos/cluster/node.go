package cluster

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace/millrace/test/kit/faulty"
	"github.com/millrace/millrace/test/kit/process"
)

// Node is one node: a name, an address and a folder that outlive its processes.
type Node struct {
	Name string

	c     *Cluster
	index int
	home  string // has the data, the log and the control files
	ports [4]int // gRPC, gossip, HTTP, Kafka
	small bool   // its data is on a small disk of its own

	upgraded atomic.Bool

	mu      sync.Mutex
	child   *process.Child // nil while no process runs
	last    *process.Child // of the last start
	ended   chan struct{}  // closed when child has been reset after the last start
	paused  bool
	wanted  bool // it is to run: an end of the process is unexpected
	lost    bool // its data may be damaged: it may refuse to start
	starts  int
	retired bool
}

// StartPatience is how long a process may take to be ready, and to end.
const StartPatience = 2 * time.Minute

// nobodyListens is an address where nothing answers.
const nobodyListens = "127.0.0.1:9"

// Ready asks the node whether it is ready, and returns what it lacks; "": nothing.
func (n *Node) Ready() string {
	c := http.Client{Timeout: time.Second}
	resp, err := c.Get("http://" + n.HTTP() + "/readyz")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	why, err := io.ReadAll(io.LimitReader(resp.Body, 1000))
	if resp.StatusCode == http.StatusOK && err == nil {
		return ""
	}
	return fmt.Sprintf("%s %s", resp.Status, why)
}

// Metrics returns the node's metrics in Prometheus's text format.
func (n *Node) Metrics() (string, error) {
	c := http.Client{Timeout: time.Second}
	resp, err := c.Get("http://" + net.JoinHostPort(n.c.net.host(n.index), fmt.Sprint(n.ports[2])) + "/metrics")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return string(text), err
}

// Addr is the node's gRPC address.
func (n *Node) Addr() string { return net.JoinHostPort(n.c.net.host(n.index), fmt.Sprint(n.ports[0])) }

// HTTP is the node's HTTP address.
func (n *Node) HTTP() string { return net.JoinHostPort(n.c.net.host(n.index), fmt.Sprint(n.ports[2])) }

// Zone is one of three zones.
func (n *Node) Zone() string { return fmt.Sprint("z", n.index%3) }

// Kafka is the address for clients of Kafka's protocol.
func (n *Node) Kafka() string { return net.JoinHostPort(n.c.net.host(n.index), fmt.Sprint(n.ports[3])) }

func (n *Node) gossip() string {
	return net.JoinHostPort(n.c.net.host(n.index), fmt.Sprint(n.ports[1]))
}

// Data is the node's data folder.
func (n *Node) Data() string { return filepath.Join(n.home, "disk", "data") }

// Control is where a binary with switches looks for them; see package faulty.
func (n *Node) Control() string { return filepath.Join(n.home, "control") }

// LogFile is where the processes' standard error goes.
func (n *Node) LogFile() string { return filepath.Join(n.home, n.Name+".log") }

// Up tells whether a process runs, paused or not.
func (n *Node) Up() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.child != nil
}

// Serving tells whether a process runs and isn't paused.
func (n *Node) Serving() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.child != nil && !n.paused
}

// Cluster returns the node's cluster.
func (n *Node) Cluster() *Cluster { return n.c }

// Previous reports whether the node starts with the previous release.
func (n *Node) Previous() bool { return n.c.cfg.Previous != "" && !n.upgraded.Load() }

// Upgrade makes the node's next start use the current binary.
func (n *Node) Upgrade() { n.upgraded.Store(true) }

// Launch starts a process without waiting for it to be ready.
func (n *Node) Launch() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.child != nil {
		return fmt.Errorf("%s runs already", n.Name)
	}
	host := n.c.net.host(n.index)
	args := []string{"serve", "--data", n.Data(), "--name", n.Name, "--insecure"} // in namespaces of their own nodes don't listen on loopback
	for i, f := range []string{"--listen", "--gossip", "--http", "--kafka"} {
		args = append(args, f, net.JoinHostPort(host, fmt.Sprint(n.ports[i])))
	}
	args = append(append(args, "--zone", n.Zone()), n.c.cfg.Args...)
	if n.small {
		args = append(args, "--disk-reserve", "384MiB") // of 1 GiB
	}
	for _, o := range n.c.others(n) {
		args = append(args, "--join", o.gossip())
	}
	binary := n.c.cfg.Binary
	if n.Previous() {
		binary = n.c.cfg.Previous
	} else {
		args = append(args, "--verify-cpu", "50", "--verify-interval", "1s")
	}
	cmd := n.c.net.command(n.index, binary, args...)
	cmd.Env = append(os.Environ(), "MILLRACE_CHAOS_CONTROL="+n.Control(), faulty.Interval+"=500ms", faulty.Patience+"=3s")
	for _, v := range []string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"} { // nodes reach each other without one
		cmd.Env = append(cmd.Env, v+"=http://"+nobodyListens)
	}
	cmd.Env = append(cmd.Env, n.c.cfg.Env...)
	cmd.Env = append(cmd.Env, "NO_PROXY="+n.c.Here()) // and the receiver of alerts, which is here
	if n.c.cfg.Memory {
		cmd.Env = append(cmd.Env, faulty.Memory+"="+n.Data())
		if err := faulty.Clear(n.Control(), faulty.Power); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	n.starts++
	fmt.Fprintf(log, "--- start %d of %s at %s\n", n.starts, n.Name, time.Now().UTC().Format(time.RFC3339Nano))
	child, err := process.Spawn(cmd, n.LogFile())
	if err != nil {
		return err
	}
	ended := make(chan struct{})
	n.child, n.last, n.ended, n.paused, n.wanted = child, child, ended, false, true
	n.c.wg.Go(func() { n.watch(child, ended) })
	return nil
}

// watch waits for the end of the process, and reports it unless it was expected.
func (n *Node) watch(child *process.Child, ended chan struct{}) {
	err := child.Wait()
	n.mu.Lock()
	unexpected := n.wanted && !n.lost
	n.child, n.wanted = nil, false
	n.mu.Unlock()
	close(ended)
	if unexpected {
		n.c.cfg.Died(n, fmt.Sprintf("the process ended by itself (%v); its log ends:\n%s", err, n.LogTail(3000)))
	}
}

// Await waits until the process is ready. It returns an error when it ended, or wasn't ready in time.
func (n *Node) Await() error {
	n.mu.Lock()
	last, ended := n.last, n.ended
	n.mu.Unlock()
	_, err := last.AwaitReady(StartPatience)
	if errors.Is(err, process.ErrExited) {
		<-ended // the caller may launch the node again
	}
	if err != nil {
		return fmt.Errorf("%s: %w; its log ends:\n%s", n.Name, err, n.LogTail(1500))
	}
	return nil
}

// Kill ends the process at once, as kill -9 or, with Config.Memory, a power failure.
func (n *Node) Kill() {
	n.mu.Lock()
	child, exited := n.child, n.ended
	n.wanted = false
	n.mu.Unlock()
	if child == nil {
		return
	}
	if n.c.cfg.Memory {
		child.Signal(syscall.SIGCONT)
		how := fmt.Sprintf("%d %d", rand.IntN(101), rand.Uint64()>>1)
		if err := faulty.Set(n.Control(), faulty.Power, how); err == nil {
			select {
			case <-exited:
				return
			case <-time.After(StartPatience): // it must look for the switch every 20 ms
			}
		}
	}
	child.Signal(syscall.SIGKILL)
	<-exited
}

// Term asks the process to end, and waits for it. A process that doesn't is killed, and the error says so.
func (n *Node) Term() error {
	n.mu.Lock()
	child, exited := n.child, n.ended
	n.wanted = false
	n.mu.Unlock()
	if child == nil {
		return nil
	}
	child.Signal(syscall.SIGTERM)
	timer := time.NewTimer(StartPatience)
	defer timer.Stop()
	select {
	case <-exited:
	case <-timer.C:
		child.Signal(syscall.SIGQUIT) // its goroutines go to the log
		<-exited
		return fmt.Errorf("%s didn't end within %v of SIGTERM", n.Name, StartPatience)
	}
	if !child.WasReady() {
		return nil // it may not have got as far as to take signals
	}
	if c := child.Cmd.ProcessState.ExitCode(); c != 0 {
		return fmt.Errorf("%s ended with exit code %d on SIGTERM; its log ends:\n%s", n.Name, c, n.LogTail(1500))
	}
	return nil
}

// Pause stops the process as SIGSTOP does, Resume lets it go on.
func (n *Node) Pause()  { n.signal(syscall.SIGSTOP, true) }
func (n *Node) Resume() { n.signal(syscall.SIGCONT, false) }

func (n *Node) signal(s syscall.Signal, paused bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.child != nil {
		n.child.Signal(s)
		n.paused = paused
	}
}

// MayBeDamaged says that the node's data was damaged: its process may end by itself, with a reason.
func (n *Node) MayBeDamaged(yes bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lost = yes
}

// Wipe removes the data folder's content; the process must have ended.
func (n *Node) Wipe() error {
	if n.Up() {
		return fmt.Errorf("%s runs", n.Name)
	}
	return os.RemoveAll(n.Data())
}

// LogTail returns the end of the log.
func (n *Node) LogTail(bytes int) string {
	b, err := os.ReadFile(n.LogFile())
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-bytes):])
}
