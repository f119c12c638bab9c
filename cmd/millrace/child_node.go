package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// childNode is the process of a node that this command has started. It stops when its standard input is closed, so it never outlives the command.
type childNode struct {
	name         string
	grpc, gossip string
	http, pg     string
	kafka        string
	cmd          *exec.Cmd
	stdin        io.Closer
	exited       chan struct{}
	ready        chan string // its first line
	log          string
}

// startChild runs millrace serve with args, and appends its log to a file.
func startChild(name, logFile string, args []string) (*childNode, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	n := &childNode{name: name, exited: make(chan struct{}), ready: make(chan string, 1), log: logFile}
	n.cmd = exec.Command(self, append([]string{"serve"}, args...)...)
	n.cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "MILLRACE_") }) // they may be for a real node of this machine
	ownGroup(n.cmd)                                                                                               // Ctrl-C is for the parent, which ends its nodes in order
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	n.cmd.Stderr = log
	if n.stdin, err = n.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := n.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := n.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		line, _ := bufio.NewReader(stdout).ReadString('\n')
		n.ready <- line
		n.cmd.Wait()
		close(n.exited)
	}()
	return n, nil
}

// await waits until the node can serve.
func (n *childNode) await(ctx context.Context, patience time.Duration) error {
	return n.awaitReady(ctx, time.After(patience))
}

func (n *childNode) awaitReady(ctx context.Context, timeout <-chan time.Time) error {
	select {
	case line := <-n.ready:
		for _, f := range strings.Fields(line) {
			switch k, v, _ := strings.Cut(f, "="); k {
			case "grpc":
				n.grpc = v
			case "gossip":
				n.gossip = v
			case "http":
				n.http = v
			case "pg":
				n.pg = v
			case "kafka":
				n.kafka = v
			case "name":
				n.name = v
			}
		}
	case <-timeout:
	case <-ctx.Done():
		return ctx.Err()
	}
	if n.grpc == "" {
		text, _ := os.ReadFile(n.log)
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		return fmt.Errorf("node %s did not start: %s", n.name, lines[len(lines)-1])
	}
	return nil
}

func (n *childNode) terminate() { n.stdin.Close() }

func (n *childNode) wait() {
	select {
	case <-n.exited:
	case <-time.After(20 * time.Second):
		n.cmd.Process.Kill()
		<-n.exited
	}
}
