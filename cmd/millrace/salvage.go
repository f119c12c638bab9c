package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/node"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/scrub"
	"github.com/millrace/millrace/storage"
)

func (a *app) salvageCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "salvage [--data DIR] --unsafe",
		Short: "Give up damaged data that has no good copy, and return the rest to service",
		Long: `Scrub the cluster, then give up the damaged data of which no node has a good copy, and list it. All
other records keep their offsets. Nothing is given up while a node that may have a good copy is
unreachable.

With --data, the command works offline on the directory of a node that does not start. It keeps the
original files, and prints their location. It needs free space for a copy of the log store.

Without --unsafe, the command only lists what would be lost.`,
		Example: `  millrace cluster salvage
  millrace cluster salvage --unsafe
  millrace cluster salvage --data ./data --unsafe`,
		Args: cobra.NoArgs,
	}
	addr := addrFlag(c)
	unsafe := c.Flags().Bool("unsafe", false, "give up the listed data permanently")
	asJSON := c.Flags().Bool("json", false, "print the result as a JSON object")
	lastCopy := c.Flags().Bool("last-copy", false, "offline: give up missing records instead of fetching them, because no other replica is complete")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if addr.data != "" {
			// The directory of a running node only supplies the credentials.
			if err := a.salvageDirectory(addr.data, *unsafe, *lastCopy, *asJSON); *lastCopy || !fault.HasReason(err, storage.ReasonLocked) {
				return err
			}
		} else if *lastCopy {
			return errors.New("--last-copy requires --data")
		}
		result, err := a.salvageCluster(c.Context(), *addr, *unsafe)
		if err != nil {
			return err
		}
		return a.reportSalvage(result, "", *unsafe, *asJSON)
	}
	return c
}

func (a *app) salvageDirectory(dir string, unsafe, lastCopy, asJSON bool) error {
	if err := a.keys.Load(); err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(a.stderr, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: errorText}))
	salvaged, err := node.Salvage(dir, node.SalvageOptions{Master: &a.keys, Log: log, DryRun: !unsafe, LastCopy: lastCopy})
	if err != nil {
		return err
	}
	result, state := &millracev1.SalvageResponse{}, damage.Irreparable
	if unsafe {
		state = damage.Removed
	}
	for _, loss := range salvaged.Losses {
		result.Lost = append(result.Lost, scrub.Describe(loss.Location, salvaged.Names[loss.Object], state, loss.Detail))
	}
	if err = a.reportSalvage(result, salvaged.Original, unsafe, asJSON); err == nil {
		fmt.Fprintln(a.stderr, "batches and view state are not verified offline; start the node, then run: millrace cluster scrub")
	}
	return err
}

func (a *app) salvageCluster(ctx context.Context, addr target, unsafe bool) (*millracev1.SalvageResponse, error) {
	cl, err := connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	scrubbed, err := a.scrub(ctx, cl, "")
	if err != nil {
		return nil, err
	}
	result, err := cl.Cluster().Salvage(ctx, unsafe)
	for _, n := range scrubbed.GetNodes() {
		if err == nil && n.Error != "" {
			result.Errors = append(result.Errors, fmt.Sprintf("node %s was not fully verified: %s", n.Node, n.Error))
		}
	}
	return result, err
}

// salvageStatus is what cluster salvage --json prints. Its keys are a contract.
type salvageStatus struct {
	Lost     []damageStatus `json:"lost"`
	Done     bool           `json:"done"`
	Original *string        `json:"original"`
}

// reportSalvage prints the losses. original is where an offline salvage has kept the damaged files.
func (a *app) reportSalvage(result *millracev1.SalvageResponse, original string, unsafe, asJSON bool) (err error) {
	switch {
	case asJSON:
		err = writeJSONLine(a.stdout, salvageStatus{Lost: damageStatuses(result.Lost), Done: unsafe && len(result.Errors) == 0, Original: orNull(original)})
	case len(result.Lost) > 0:
		err = writeDamage(a.stdout, result.Lost)
	case len(result.Errors) == 0:
		_, err = fmt.Fprintln(a.stdout, "no data has to be given up")
	}
	if original != "" && !asJSON {
		fmt.Fprintf(a.stdout, "the original files are in %s; delete them when you no longer need them\n", original)
	}
	switch {
	case len(result.Errors) > 0:
		return fmt.Errorf("the salvage is incomplete: %s", strings.Join(result.Errors, "; "))
	case !unsafe && len(result.Lost) > 0:
		return errors.New("nothing was changed; with --unsafe, the listed data is given up")
	}
	return err
}
