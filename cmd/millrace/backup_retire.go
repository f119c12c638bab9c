package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cluster/backup"
)

const retireAdvice = "when a restored cluster is permanently gone, release its pins with millrace backup retire URL CLUSTER"

func (a *app) backupRetireCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "retire URL CLUSTER",
		Short: "Release the archived segments of a cluster that is permanently gone",
		Long: `Release the pins with which a restored cluster keeps segments of tiered storage, so that the
original cluster can delete them. The segments that the retired cluster uploaded itself are left
to millrace backup prune. Backups remain complete.

Run this after a recovery drill. The cluster must never start again, because it would lose its
archived records. The restore prints the cluster's ID, and millrace cluster archive lists the pins.`,
		Example: `  millrace backup retire s3://bucket/prod 3c9d6ef7a8e51c7e9e3b5e5e047c1dd4`,
		Args:    cobra.ExactArgs(2),
	}
	force := c.Flags().Bool("force", false, "also retire a cluster that has backups in the archive, or that has no pins")
	c.RunE = func(c *cobra.Command, args []string) error {
		store, err := a.openStore(args[0])
		if err != nil {
			return &usageError{err}
		}
		if err := backup.Retire(c.Context(), store, args[1], *force); err != nil {
			return err
		}
		_, err = fmt.Fprintf(a.stdout, "cluster %s is retired, and its pins are released\n", args[1])
		return err
	}
	return c
}
