package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cluster/backup/restore"
)

func (a *app) backupVerifyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "verify URL",
		Short: "Check an archive for damaged or missing files",
		Long: `Read every file that the archive's backups need, and verify its SHA-256 checksum. If a file is
damaged, is missing or was written by a newer version of Millrace, the command lists the file and
the backups that cannot be restored without it, and exits with status 1. No running cluster is
needed.

With --rehearse, the command also restores the newest backup, or the one named by --backup, into a
temporary node on this machine. That node recomputes all views from the logs. The command then
compares the rows of each stream, table and view with the rows that the cluster had at the time of
the backup. A rehearsal needs enough free space for all the data; use --temp to choose the location.
Of continuous backups, the default is the newest one that has counted the rows.`,
		Example: `  millrace backup verify s3://bucket/prod
  millrace backup verify /backup/prod --backup 20261220T194501Z-c0ffee42 --rehearse --temp /big/disk`,
		Args: cobra.ExactArgs(1),
	}
	f := c.Flags()
	id := f.String("backup", "", "verify only this backup, as named by millrace backup list (default all)")
	rehearse := f.Bool("rehearse", false, "also restore the backup into a temporary node and compare its rows")
	temp := f.String("temp", "", "directory for the temporary node (default: the system's temporary directory)")
	asJSON := f.Bool("json", false, "print the result as a JSON object, and progress on stderr")
	c.RunE = func(c *cobra.Command, args []string) error {
		from, err := a.openStore(args[0])
		if err != nil {
			return &usageError{err}
		}
		if *temp != "" && !*rehearse {
			return usagef("--temp requires --rehearse")
		}
		out := struct {
			*restore.Verified
			Rehearsal *rehearsal `json:"rehearsal,omitempty"`
		}{}
		progress := &restore.Progress{}
		stop := a.showProgress("reading", progress, *asJSON)
		out.Verified, err = restore.Verify(c.Context(), from, *id, progress)
		stop()
		if err != nil {
			return interrupted(c.Context(), err)
		}
		if !*asJSON {
			for _, f := range out.Findings {
				fmt.Fprintf(a.stdout, "%s\n  needed by %s\n", f.Problem, strings.Join(f.Backups, ", "))
			}
			fmt.Fprintf(a.stdout, "%d backups, %d files, %s: %d of them bad\n", len(out.Backups), out.Files, humanBytes(uint64(out.Bytes)), len(out.Findings))
		}
		if out.Unrecorded != "" {
			fmt.Fprintf(a.stderr, "millrace: the result could not be recorded in the archive, so backup --no-verify may reuse damaged files: %s\n", oneLine(out.Unrecorded))
		}
		if *rehearse && len(out.Findings) == 0 {
			url, err := absoluteURL(args[0])
			if err != nil {
				return err
			}
			if out.Rehearsal, err = a.rehearse(c.Context(), from, url, *id, *temp, *asJSON); err != nil {
				return interrupted(c.Context(), err)
			}
		}
		if *asJSON {
			if err := writeJSONLine(a.stdout, out); err != nil {
				return err
			}
		}
		switch {
		case len(out.Findings) > 0:
			return fmt.Errorf("the archive is damaged: the backups that need these files cannot be restored; take a new backup, which does not reuse them")
		case out.Rehearsal != nil && out.Rehearsal.Different > 0:
			return fmt.Errorf("the restored data differs from the cluster's data at the time of the backup")
		}
		return nil
	}
	return c
}
