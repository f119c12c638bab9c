package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
)

func (a *app) maintenanceCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "maintenance NODE",
		Short: "Announce that a node will be away, so that its replicas are not rebuilt",
		Long: `Keep a node's replicas assigned to it while it is stopped, however long --replace-after is. When it
returns, it copies only what it has missed. Its partitions have one replica less meanwhile.

The command does not stop the node. Run it again to change the end of the maintenance.`,
		Example: `  millrace cluster maintenance n2
  millrace cluster maintenance n2 --for 4h
  millrace cluster maintenance n2 --end`,
		Args: cobra.ExactArgs(1),
	}
	addr := addrFlag(c)
	duration := c.Flags().Duration("for", time.Hour, "how long the maintenance lasts, at most 168h")
	end := c.Flags().Bool("end", false, "end the maintenance now")
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case *end && c.Flags().Changed("for"):
			return usagef("--end cannot be combined with --for")
		case *end:
			*duration = 0
		case *duration < time.Second:
			return usagef("--for %v: use at least 1s, or --end", *duration)
		}
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		until, err := cl.Cluster().Maintain(c.Context(), args[0], *duration)
		if err != nil {
			return err
		}
		if *end {
			fmt.Fprintf(a.stdout, "node %s is not in maintenance\n", args[0])
		} else {
			fmt.Fprintf(a.stdout, "node %s is in maintenance until %s\n", args[0], until.UTC().Format(time.RFC3339))
		}
		return nil
	}
	return c
}
