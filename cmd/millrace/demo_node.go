package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// addNode starts one more node with additional flags, and waits until it is ready.
func (d *demo) addNode(ctx context.Context, flags ...string) (*childNode, error) {
	name := fmt.Sprintf("n%d", len(d.nodes)+1)
	dir := filepath.Join(d.dir, name)
	args := append([]string{"--name", name, "--http", "127.0.0.1:0"}, flags...)
	if len(d.nodes) > 0 {
		args = append(args, "--join", d.nodes[0].gossip)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	n, err := startDemoNode(name, dir, args)
	if err != nil {
		return nil, err
	}
	d.nodes = append(d.nodes, n)
	return n, n.await(ctx, demoPatience)
}

// startDemoNode starts a node on free ports. The node removes its data directory when it stops.
func startDemoNode(name, dir string, args []string) (*childNode, error) {
	// On a busy machine, the views can need longer than the default timeout to process an example's history.
	own := []string{"--ephemeral", "--data", dir, "--listen", "127.0.0.1:0", "--gossip", "127.0.0.1:0", "--statement-timeout", demoPatience.String()}
	return startChild(name, filepath.Join(dir, "log.txt"), append(own, args...))
}
