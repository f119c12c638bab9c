package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/node"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

const (
	maxLocalNodes = 16
	// localPatience is how long cluster up waits before it explains what it is waiting for.
	localPatience = 15 * time.Second
)

// localCluster is the processes of cluster up. Node n2 has the data directory n2, the configuration n2.toml and the log n2.log.
type localCluster struct {
	*app
	dir                        string
	size, partitions, replicas int

	nodes []*childNode
}

func (a *app) upCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "up",
		Short: "Run a cluster of several nodes on this machine",
		Long: `Run a local cluster until Ctrl-C or SIGTERM. Each node is a process of its own, with a data directory,
a configuration file and a log file under DIR. The first node has the default ports if they are free.

The same command restarts the cluster with its data. A higher --nodes adds nodes. A lower one removes
none; use millrace cluster drain NODE --remove for that.`,
		Example: `  millrace cluster up --nodes 3 --data ./cluster`,
		Args:    cobra.NoArgs,
	}
	l, defaults := &localCluster{app: a}, node.DefaultConfig()
	c.Flags().IntVar(&l.size, "nodes", 3, "number of nodes")
	c.Flags().StringVar(&l.dir, "data", "millrace-cluster", "directory for the files of all nodes; created if missing")
	c.Flags().IntVar(&l.partitions, "partitions", defaults.Partitions, "number of partitions of a new cluster; without this flag, it adds partitions as nodes join")
	c.Flags().IntVar(&l.replicas, "replicas", defaults.Replicas, "target number of replicas of each partition of a new cluster")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if l.size < 1 || l.size > maxLocalNodes {
			return usagef("--nodes %d: use 1 to %d", l.size, maxLocalNodes)
		}
		defaults.DataDir, defaults.Partitions, defaults.Replicas = l.dir, l.partitions, l.replicas
		if err := defaults.Validate(); err != nil {
			return &usageError{err}
		}
		if _, err := os.Stat(filepath.Join(l.dir, "log", "MILLRACE")); err == nil {
			return usagef("%s is the data directory of a single node; start that with millrace serve --data, or choose another directory", l.dir)
		}
		if !c.Flags().Changed("partitions") {
			l.partitions = 0
		}
		defer l.stop()
		if err := l.start(c.Context()); err != nil {
			return err
		}
		l.introduce()
		return l.supervise(c.Context())
	}
	return c
}

// start restarts the existing nodes together, because they need a quorum, and then adds the missing ones.
func (l *localCluster) start(ctx context.Context) error {
	if err := os.MkdirAll(l.dir, 0o700); err != nil {
		return err
	}
	var missing []string
	for i := 1; i <= maxLocalNodes; i++ {
		name := fmt.Sprint("n", i)
		if _, err := os.Stat(filepath.Join(l.dir, name, "log")); err == nil {
			if _, err := l.launch(name); err != nil {
				return err
			}
		} else if i <= l.size {
			missing = append(missing, name)
		}
	}
	existing := len(l.nodes)
	for _, n := range l.nodes {
		// A node that was removed from the cluster exits, and the others run without it.
		if err := l.await(ctx, n); ctx.Err() != nil {
			return err
		} else if err != nil {
			fmt.Fprintf(l.stderr, "millrace: %v\n", err)
		}
	}
	if l.nodes = slices.DeleteFunc(l.nodes, func(n *childNode) bool { return n.grpc == "" }); existing > 0 && len(l.nodes) == 0 {
		return fmt.Errorf("no node of the cluster in %s has started", l.dir)
	}
	for _, name := range missing {
		if err := l.add(ctx, name); err != nil {
			return err
		}
	}
	if existing > 0 {
		return nil
	}
	return l.awaitReplicas(ctx)
}

// add creates a node. Its configuration keeps the address to join, so that it cannot create a second cluster after an interrupted first start.
func (l *localCluster) add(ctx context.Context, name string) error {
	config := fmt.Sprintf("name = %q\n", name)
	if len(l.nodes) > 0 {
		config += fmt.Sprintf("join = [%q]\n", l.nodes[0].gossip)
	} else {
		config += fmt.Sprintf("replicas = %d\n", l.replicas)
		if l.partitions > 0 { // otherwise the cluster adds partitions as nodes join
			config += fmt.Sprintf("partitions = %d\n", l.partitions)
		}
	}
	if defaults := node.DefaultConfig(); l.size > 3 { // each node would take a quarter of the machine's memory
		config += fmt.Sprintf("memory = \"%dMiB\"\n", max(256, defaults.Budget().Total*3/int64(l.size)>>20))
	}
	if err := writeSynced(filepath.Join(l.dir, name+".toml"), config); err != nil {
		return err
	}
	n, err := l.launch(name)
	if err != nil {
		return err
	}
	return l.await(ctx, n)
}

func (l *localCluster) launch(name string) (*childNode, error) {
	path := filepath.Join(l.dir, name)
	args := []string{"--supervised", "--data", path}
	if _, err := os.Stat(path + ".toml"); err == nil { // a node that was added with millrace serve has none
		args = append(args, "--config", path+".toml")
	}
	n, err := startChild(name, path+".log", args)
	if err == nil {
		l.nodes = append(l.nodes, n)
	}
	return n, err
}

// await has no time limit, because a quorum may need nodes that the user starts separately.
func (l *localCluster) await(ctx context.Context, n *childNode) error {
	defer time.AfterFunc(localPatience, func() {
		fmt.Fprintf(l.stderr, "millrace: node %s is not ready yet; start any nodes that were added with millrace serve, and see %s\n", n.name, n.log)
	}).Stop()
	return n.awaitReady(ctx, nil)
}

// awaitReplicas waits until a new cluster has all its replicas and voters, so that any node can fail.
func (l *localCluster) awaitReplicas(ctx context.Context) error {
	cl, err := client.Dial(ctx, []string{l.nodes[0].grpc})
	if err != nil {
		return err
	}
	defer cl.Close()
	for {
		d, err := cl.Cluster().Describe(ctx)
		if err != nil {
			return err
		}
		voters := len(slices.DeleteFunc(d.Nodes, func(n *millracev1.Node) bool { return !n.Voter }))
		short := slices.ContainsFunc(d.Partitions, func(p *millracev1.Partition) bool { return len(p.InSync) < min(l.size, l.replicas) })
		if !short && len(d.Moves) == 0 && (l.size < 3 || voters >= 3) {
			return nil
		}
		if err := retry.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

func (l *localCluster) introduce() {
	t := tabwriter.NewWriter(l.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tPID\tGRPC\tGOSSIP\tPG\tKAFKA\tCONSOLE")
	for _, n := range l.nodes {
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%s\t%s\thttp://%s\n", n.name, n.cmd.Process.Pid, n.grpc, n.gossip, n.pg, n.kafka, n.http)
	}
	t.Flush()
	fmt.Fprintf(l.stdout, `
Run SQL:        millrace sql --addr %[1]s
Add a node:     millrace serve --data DIR --join %[2]s
Retire a node:  millrace cluster drain NODE --remove --addr %[1]s

millrace cluster ready nodes=%[3]d grpc=%[1]s gossip=%[2]s http=%[4]s pg=%[5]s kafka=%[6]s
`, l.nodes[0].grpc, l.nodes[0].gossip, len(l.nodes), l.nodes[0].http, l.nodes[0].pg, l.nodes[0].kafka)
}

// supervise reports the nodes that exit. It restarts none, because a local cluster is also for trying out failures.
func (l *localCluster) supervise(ctx context.Context) error {
	exited := make(chan *childNode, len(l.nodes))
	for _, n := range l.nodes {
		go func() { // ends in stop at the latest
			<-n.exited
			exited <- n
		}()
	}
	for range l.nodes {
		select {
		case <-ctx.Done():
			return nil
		case n := <-exited:
			fmt.Fprintf(l.stderr, "millrace: node %s has stopped (%v); its log is %s\n", n.name, n.cmd.ProcessState, n.log)
		}
	}
	return errors.New("all nodes have stopped")
}

func (l *localCluster) stop() {
	for _, n := range l.nodes {
		n.terminate()
	}
	for _, n := range l.nodes {
		n.wait()
	}
}
