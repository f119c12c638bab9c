package process

import (
	"context"
	"os/exec"
	"strings"
)

// Command runs a client command of the node's binary against the node.
func (n *Node) Command(args ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	var messages strings.Builder
	cmd := exec.CommandContext(ctx, n.Program, append(args, "--addr", n.GRPC)...)
	cmd.Stderr = &messages
	out, err := cmd.Output()
	return string(out), messages.String(), err
}

// MustCommand is like Command, but a failure fails the test.
func (n *Node) MustCommand(args ...string) (stdout, stderr string) {
	n.t.Helper()
	stdout, stderr, err := n.Command(args...)
	if err != nil {
		n.t.Fatalf("millrace %s: %v\n%s%s", strings.Join(args, " "), err, stdout, stderr)
	}
	return stdout, stderr
}
