package scenario

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/node"
)

// StartNode runs a node in this process until stop is called. With one partition, lateness and the ends of windows are the same in each run.
func StartNode(configure ...func(*node.Config)) (_ node.Addresses, stop func() error, _ error) {
	dir, err := os.MkdirTemp("", "millrace-test-")
	if err != nil {
		return node.Addresses{}, nil, err
	}
	const anyPort = "127.0.0.1:0"
	cfg := node.DefaultConfig()
	cfg.Name, cfg.DataDir, cfg.Env.FS, cfg.Partitions, cfg.Memory, cfg.DiskReserve = "n1", dir, vfs.NewMem(), 1, 1<<30, 0
	cfg.Listen, cfg.Gossip, cfg.HTTP, cfg.PG, cfg.Kafka = anyPort, anyPort, anyPort, anyPort, anyPort
	for _, f := range configure {
		f(&cfg)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan node.Addresses, 1), make(chan error, 1)
	go func() {
		defer cancel()
		err := node.Run(ctx, cfg, slog.New(slog.DiscardHandler), func(a node.Addresses) error {
			ready <- a
			return nil
		})
		ended <- errors.Join(err, os.RemoveAll(dir))
	}()
	select {
	case err := <-ended:
		return node.Addresses{}, nil, fmt.Errorf("the test's node did not start: %w", err)
	case addresses := <-ready:
		return addresses, func() error {
			cancel()
			return <-ended
		}, nil
	}
}
