package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/health"
)

func (a *app) drainCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all partitions off a node so that it can be stopped",
		Long: `Move all replicas and primaries off a node, and wait until the node can be stopped. Progress is
printed on stderr. Ctrl-C stops waiting, but the drain continues. The command warns if fewer nodes
than replicas remain.

With --remove, the drained node is then removed from the cluster, and its process exits.`,
		Example: `  millrace cluster drain n2
  millrace cluster drain n2 --remove
  millrace cluster drain n2 --no-wait`,
		Args: cobra.ExactArgs(1),
	}
	addr := addrFlag(c)
	asJSON := c.Flags().Bool("json", false, "print progress and the result as JSON objects")
	noWait := c.Flags().Bool("no-wait", false, "start the drain and return immediately")
	remove := c.Flags().Bool("remove", false, "remove the node from the cluster once it is drained")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *remove && *noWait {
			return usagef("--remove must wait for the drain, so it cannot be combined with --no-wait")
		}
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		if err := cl.Cluster().Drain(c.Context(), args[0]); err != nil {
			return err
		}
		d, err := cl.Cluster().Describe(c.Context())
		if err != nil {
			return err
		}
		id, state := client.FindNode(d, args[0]).GetId(), "draining"
		if warning := health.DrainWarning(d, id); warning != "" && *asJSON {
			writeJSONLine(a.stderr, drainStatus{Node: args[0], State: state, Warning: warning})
		} else if warning != "" {
			fmt.Fprintf(a.stderr, "millrace: warning: %s\n", warning)
		}
		if !*noWait {
			if err := a.awaitDrained(c.Context(), cl, args[0], *asJSON); err != nil {
				return err
			}
			state = "drained"
		}
		if *remove {
			if err := removeDrained(c.Context(), cl, id); err != nil {
				return err
			}
			state = "removed"
		}
		if *asJSON {
			return writeJSONLine(a.stdout, drainStatus{Node: args[0], State: state})
		}
		fmt.Fprintf(a.stdout, "node %s is %s\n", args[0], drainWords[state])
		return nil
	}
	return c
}

// removeDrained removes a node. If the request goes to that node itself, the node may exit before it responds, so another one confirms the result.
func removeDrained(ctx context.Context, cl *client.Client, id string) (err error) {
	const attempts = 5
	for range attempts {
		if err = cl.Cluster().Remove(ctx, id, false); err == nil {
			return nil
		}
		if d, _ := cl.Cluster().Describe(ctx); client.FindNode(d, id).GetState() == "removed" {
			return nil
		}
		if !fault.Retryable(err) {
			break
		}
	}
	return err
}

// drainWords is what a drain has come to.
var drainWords = map[string]string{
	"draining": "draining; see millrace cluster status",
	"drained":  "drained and can be stopped safely",
	"removed":  "drained and removed",
}

// drainStatus is how far a drain is.
type drainStatus struct {
	Node      string  `json:"node"`
	State     string  `json:"state"`
	Replicas  *uint32 `json:"replicas,omitempty"` // still on it
	Primaries *uint32 `json:"primaries,omitempty"`
	Warning   string  `json:"warning,omitempty"`
}

// awaitDrained waits and reports each change, and the time now and then.
func (a *app) awaitDrained(ctx context.Context, cl *client.Client, name string, asJSON bool) error {
	begun := time.Now()
	var last, lastCounts string
	var lastAt time.Time
	return cl.Cluster().WaitDrained(ctx, name, func(d *millracev1.DescribeResponse) {
		if n := client.FindNode(d, name); n != nil {
			var own []*millracev1.Move
			for _, m := range d.Moves {
				if m.From == n.Name {
					own = append(own, m)
				}
			}
			counts := fmt.Sprintf("%s: %d replicas and %d primaries left", n.State, n.Replicas, n.Primaries)
			if away := awayOf(d, own); away != "" {
				counts += "; the destination " + away + " is not responding, and is skipped after 30 seconds"
			}
			line := counts
			if len(own) > 0 {
				line += "; " + movesLine(own)
			}
			if since := time.Since(lastAt); counts == lastCounts && (since < time.Second || line == last && since < 5*time.Second) {
				return
			}
			last, lastCounts, lastAt = line, counts, time.Now()
			if asJSON {
				writeJSONLine(a.stderr, drainStatus{Node: name, State: n.State, Replicas: &n.Replicas, Primaries: &n.Primaries})
			} else {
				fmt.Fprintf(a.stderr, "%5.1f s  %s\n", time.Since(begun).Seconds(), line)
			}
		}
	})
}

// awayOf names the nodes that partitions are to move to, and that don't answer.
func awayOf(d *millracev1.DescribeResponse, moves []*millracev1.Move) string {
	var away []string
	for _, n := range d.Nodes {
		if (n.State == "dead" || n.State == "suspect") && slices.ContainsFunc(moves, func(m *millracev1.Move) bool { return m.To == n.Name }) {
			away = append(away, n.Name)
		}
	}
	return strings.Join(away, ", ")
}
