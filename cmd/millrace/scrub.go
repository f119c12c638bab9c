package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/damage"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/health"
)

func (a *app) scrubCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "scrub [NODE]",
		Short: "Verify all stored data now, and repair what is damaged",
		Long: `Make all nodes, or one, verify everything that they store, and wait for the result. A node repairs
damaged data from other copies. Nodes also scrub in the background, at a lower rate.

The command lists the remaining damage and the recent repairs. It fails if damage remains, or if a
node could not be verified. Ctrl-C stops waiting, but the scrub continues.`,
		Example: `  millrace cluster scrub
  millrace cluster scrub n2 --json
  millrace cluster scrub --status`,
		Args: cobra.MaximumNArgs(1),
	}
	addr := addrFlag(c)
	asJSON := c.Flags().Bool("json", false, "print the result as a JSON object")
	onlyStatus := c.Flags().Bool("status", false, "report the known damage and the last scrub without starting one")
	c.RunE = func(c *cobra.Command, args []string) error {
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		var node string
		if len(args) > 0 {
			node = args[0]
		}
		var result *millracev1.ScrubResponse
		if *onlyStatus {
			result, err = cl.Cluster().ScrubStatus(c.Context(), node)
		} else {
			result, err = a.scrub(c.Context(), cl, node)
		}
		if err != nil {
			return err
		}
		if *asJSON {
			err = writeJSONLine(a.stdout, newScrubStatus(result))
		} else {
			err = writeScrub(a.stdout, result)
		}
		return errors.Join(err, scrubFailure(result))
	}
	return c
}

// scrub runs a scrub, and prints its progress every five seconds.
func (a *app) scrub(ctx context.Context, cl *client.Client, node string) (*millracev1.ScrubResponse, error) {
	begun, printed := time.Now(), time.Now()
	return cl.Cluster().Scrub(ctx, node, func(status *millracev1.ScrubResponse) {
		if time.Since(printed) < 5*time.Second {
			return
		}
		var bytes uint64
		for _, n := range status.Nodes {
			bytes += n.VerifiedBytes
		}
		printed = time.Now()
		fmt.Fprintf(a.stderr, "%5.1f s  verified %s\n", time.Since(begun).Seconds(), humanBytes(bytes))
	})
}

func scrubFailure(result *millracev1.ScrubResponse) error {
	var errs []error
	for _, n := range result.Nodes {
		if n.Error != "" {
			errs = append(errs, fmt.Errorf("node %s was not fully verified: %s", n.Node, n.Error))
		}
		problems := health.DamageProblems(n)
		if i := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Name == health.DataDamaged }); i >= 0 {
			errs = append(errs, fmt.Errorf("node %s still has damaged data; %s", n.Node, problems[i].Advice))
		}
	}
	return errors.Join(errs...)
}

func writeScrub(w io.Writer, result *millracev1.ScrubResponse) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tVERIFIED\tLAST COMPLETE SCRUB\tRESULT")
	var all []*millracev1.Damage
	for _, n := range result.Nodes {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", n.Node, humanBytes(n.VerifiedBytes), orDash(scrubTime(n)), scrubOutcome(n))
		all = append(all, n.Damage...)
	}
	if err := t.Flush(); err != nil || len(all) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return writeDamage(w, all)
}

func scrubOutcome(n *millracev1.NodeScrub) string {
	switch {
	case slices.ContainsFunc(n.Damage, func(d *millracev1.Damage) bool { return damage.State(d.State).Open() }):
		return "damaged"
	case n.Error != "":
		return "incomplete"
	case n.Running:
		return "running"
	case len(n.Damage) > 0:
		return "repaired"
	case n.FinishedUs == 0:
		return "pending"
	}
	return "ok"
}

func scrubTime(n *millracev1.NodeScrub) string {
	if n.FinishedUs == 0 {
		return ""
	}
	return time.UnixMicro(n.FinishedUs).UTC().Format(time.RFC3339)
}

func writeDamage(w io.Writer, all []*millracev1.Damage) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tSTATE\tDATA\tDETAIL")
	for _, d := range all {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", orDash(d.Node), d.State, oneLine(health.Location(d)), oneLine(d.Detail))
	}
	return t.Flush()
}

// scrubStatus is what cluster scrub --json prints. Its keys are a contract.
type scrubStatus struct {
	Nodes  []nodeScrubStatus `json:"nodes"`
	Damage []damageStatus    `json:"damage"`
}

type nodeScrubStatus struct {
	Name          string  `json:"name"`
	Result        string  `json:"result"`
	VerifiedBytes uint64  `json:"verified_bytes"`
	Finished      *string `json:"finished"`
	DiskFailing   bool    `json:"disk_failing"`
	Error         *string `json:"error"`
}

type damageStatus struct {
	Node        *string `json:"node"`
	Kind        string  `json:"kind"`
	Object      *string `json:"object"`
	Partition   *uint32 `json:"partition"`
	FirstOffset *uint64 `json:"first_offset"`
	LastOffset  *uint64 `json:"last_offset"`
	File        *string `json:"file"`
	State       string  `json:"state"`
	Detail      string  `json:"detail"`
}

func newScrubStatus(result *millracev1.ScrubResponse) scrubStatus {
	out := scrubStatus{Nodes: []nodeScrubStatus{}, Damage: []damageStatus{}}
	for _, n := range result.Nodes {
		out.Nodes = append(out.Nodes, nodeScrubStatus{
			Name: n.Node, Result: scrubOutcome(n), VerifiedBytes: n.VerifiedBytes, Finished: orNull(scrubTime(n)), DiskFailing: n.DiskFailing, Error: orNull(n.Error),
		})
		out.Damage = append(out.Damage, damageStatuses(n.Damage)...)
	}
	return out
}

func damageStatuses(all []*millracev1.Damage) []damageStatus {
	out := make([]damageStatus, len(all))
	for i, d := range all {
		out[i] = damageStatus{Node: orNull(d.Node), Kind: d.Kind, Object: orNull(d.Object), Partition: d.Partition, File: orNull(d.File), State: d.State, Detail: d.Detail}
		if d.EndOffset > d.StartOffset {
			out[i].FirstOffset, out[i].LastOffset = new(d.StartOffset), new(d.EndOffset-1)
		}
	}
	return out
}
