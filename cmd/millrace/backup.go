package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/cluster/backup/restore"
)

func (a *app) backupCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "backup URL",
		Short: "Back up a running cluster to a directory or an S3 bucket",
		Long: `Write a consistent copy of a running cluster to an archive. An archive is a directory, a bucket of
an S3-compatible store, or a path in HDFS. Producers and readers keep running during the backup.

Later backups to the same archive are incremental, and each can be restored on its own. A file is
reused only after its SHA-256 checksum has been verified. The contents of a damaged or missing file
are copied from the cluster again.

A directory archive is on the machine that runs this command, and only its owner can read it. For
S3, the keys, the region and the endpoint come from $AWS_ACCESS_KEY_ID, $AWS_SECRET_ACCESS_KEY,
$AWS_REGION and $AWS_ENDPOINT_URL, or from ~/.aws/credentials. Add ?credentials=aws to the URL to
use the whole AWS credential chain, which includes the IAM role of the pod, task or instance.

If authentication is on, a backup requires a superuser. The exit status is 0 only if the backup is
complete, so you can run the command from cron:

  0 * * * *  millrace backup s3://bucket/prod --addr db1:7070 && millrace backup prune s3://bucket/prod --keep 30d

With --every, the command runs until it is interrupted, and takes a backup at that interval. Each one
writes only the new log entries. The state of the views is included once in each --state-every.
Older backups of the series are thinned out. Errors are retried, and the command reports on stderr
when the newest backup is older than three intervals. Its exit status is 1 if it is interrupted
while it is behind, or if --max-lag is exceeded. See millrace restore --follow for the standby.`,
		Example: `  millrace backup /backup/prod
  millrace backup s3://bucket/prod --every 10s --addr db1:7070,db2:7070
  millrace backup s3://bucket/prod --addr db1:7070,db2:7070
  millrace backup 's3://bucket/prod?endpoint=http://minio:9000'
  millrace backup list s3://bucket/prod
  millrace restore s3://bucket/prod --data ./data`,
		Args: cobra.ExactArgs(1),
	}
	addr := addrFlag(c)
	unencrypted := c.Flags().Bool("unencrypted", false, "allow an unencrypted backup of an encrypted cluster")
	asJSON := c.Flags().Bool("json", false, "print the result as a JSON object, and progress on stderr")
	full := c.Flags().Bool("full", false, "reuse no files: read everything from the cluster and write it again")
	trust := c.Flags().Bool("no-verify", false, "reuse the previous backup's files without reading them, unless their size changed or backup verify found damage")
	continuous := continuousFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		reuse := backup.ReuseVerified
		switch {
		case *full && *trust:
			return usagef("--full reuses no files, so it cannot be combined with --no-verify")
		case *full:
			reuse = backup.ReuseNone
		case *trust:
			reuse = backup.ReuseTrusted
		}
		schedule, err := continuous(reuse)
		if err != nil {
			return err
		}
		to, err := a.openStore(args[0])
		if err != nil {
			return &usageError{err}
		}
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		if !a.keys.Enabled() && !*unencrypted {
			if err := refuseEncrypted(c.Context(), cl); errors.Is(err, errClusterEncrypted) {
				return &usageError{err}
			} else if err != nil {
				return err
			}
			if schedule != nil { // the nodes may get a key while the command runs
				schedule.Permit = func(ctx context.Context) error { return refuseEncrypted(ctx, cl) }
			}
		}
		if a.keys.Enabled() {
			a.warnOfPlaintext(c.Context(), to)
		}
		if schedule != nil {
			return a.backUpContinuously(c.Context(), to, cl.Cluster().Backup, *schedule, *asJSON)
		}
		progress := &backup.Progress{}
		stop := a.showProgress("backing up", (*restore.Progress)(progress), *asJSON)
		res, err := backup.Take(c.Context(), to, cl.Cluster().Backup, reuse, progress, func(why error) {
			fmt.Fprintf(a.stderr, "millrace: %s\n", oneLine(why.Error()))
		})
		stop()
		if err != nil {
			if c.Context().Err() != nil {
				return fmt.Errorf("interrupted; the next backup will reuse the files already written")
			}
			return err
		}
		if *asJSON {
			return writeJSONLine(a.stdout, res)
		}
		fmt.Fprintf(a.stdout, "backup %s of cluster %s is complete: %d tables, views and streams as of %s\n", res.Backup, res.Cluster, res.Objects, res.At.Format(time.RFC3339))
		fmt.Fprintf(a.stdout, "%s, of which %s are new, in %s\n", humanBytes(uint64(res.Bytes)), humanBytes(uint64(res.Written)),
			tenths(res.Seconds))
		for _, u := range res.Uncounted {
			fmt.Fprintf(a.stdout, "its rows were not counted, so verify --rehearse cannot compare them: %s\n", u)
		}
		return nil
	}
	c.AddCommand(a.backupListCommand(), a.backupVerifyCommand(), a.backupPruneCommand(), a.backupRetireCommand())
	return c
}

func (a *app) backupListCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "list URL",
		Short:   "List the backups in an archive, oldest first",
		Example: "  millrace backup list s3://bucket/prod",
		Args:    cobra.ExactArgs(1),
	}
	asJSON := c.Flags().Bool("json", false, "print a JSON object for each backup")
	c.RunE = func(c *cobra.Command, args []string) error {
		from, err := a.openStore(args[0])
		if err != nil {
			return &usageError{err}
		}
		list, err := backup.List(c.Context(), from)
		if err != nil {
			return err
		}
		if *asJSON {
			for _, b := range list {
				if err := writeJSONLine(a.stdout, b); err != nil {
					return err
				}
			}
			return nil
		}
		if len(list) == 0 {
			fmt.Fprintf(a.stderr, "there is no backup in %s\n", from.URL(""))
			return nil
		}
		return writeBackups(a.stdout, list)
	}
	return c
}

func writeBackups(out io.Writer, list []backup.Listed) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "BACKUP\tAS OF\tCLUSTER\tOBJECTS\tSIZE\tNEW\tTOOK\tPROBLEM")
	for _, b := range list {
		if b.At.IsZero() { // the manifest is unreadable
			fmt.Fprintf(w, "%s\t\t\t\t\t\t\t%s\n", b.Backup, oneLine(b.Problem))
			continue
		}
		fmt.Fprintf(w, "%s\t%s\t%.8s\t%d\t%s\t%s\t%s\t%s\n", b.Backup, b.At.Format(time.RFC3339), b.Cluster, b.Objects, humanBytes(uint64(b.Bytes)), humanBytes(uint64(b.New)),
			tenths(b.Seconds), oneLine(b.Problem))
	}
	return w.Flush()
}

func (a *app) backupPruneCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "prune URL --keep TIME",
		Short: "Remove old backups from an archive",
		Long: `Remove the backups that are older than --keep, and the files that no remaining backup needs. For
each cluster, the newest backup and the newest backup without known damage are always kept. The
files of an interrupted backup are removed after a day. Segments that a restored cluster has
pinned stay until millrace backup retire releases them.`,
		Example: `  millrace backup prune s3://bucket/prod --keep 30d
  millrace backup prune /backup/prod --keep 12h --dry-run`,
		Args: cobra.ExactArgs(1),
	}
	keep := c.Flags().String("keep", "", "how long to keep backups, such as 12h, 30d or 8w")
	dry := c.Flags().Bool("dry-run", false, "show what would be removed, without removing it")
	asJSON := c.Flags().Bool("json", false, "print the result as a JSON object")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *keep == "" {
			return usagef("--keep is required; specify how long to keep backups, such as 30d")
		}
		age, err := parseAge(*keep)
		if err != nil {
			return err
		}
		from, err := a.openStore(args[0])
		if err != nil {
			return &usageError{err}
		}
		res, err := backup.Prune(c.Context(), from, time.Now().Add(-age), *dry)
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSONLine(a.stdout, res)
		}
		verb := "removed"
		if *dry {
			verb = "would remove"
		}
		fmt.Fprintf(a.stdout, "%s %d backups and %d files, %s; %d backups are left\n", verb, len(res.Removed), res.Files, humanBytes(uint64(res.Bytes)), len(res.Kept))
		pins, err := backup.Pins(c.Context(), from)
		if err != nil { // the prune itself has succeeded
			fmt.Fprintf(a.stderr, "the pins cannot be listed: %v\n", err)
		}
		for _, p := range pins {
			fmt.Fprintf(a.stdout, "restored cluster %s pins %d segments, %s; %s\n", p.Cluster, p.Segments, humanBytes(uint64(p.Bytes)), retireAdvice)
		}
		return nil
	}
	return c
}

// parseAge reads a duration that may be in days or weeks.
func parseAge(text string) (time.Duration, error) {
	days := map[string]int{"d": 1, "w": 7}
	for unit, n := range days {
		if number, ok := strings.CutSuffix(text, unit); ok {
			var count int
			if _, err := fmt.Sscanf(number+"\n", "%d\n", &count); err != nil || count < 0 || count > 36500 || fmt.Sprint(count) != number {
				return 0, usagef("--keep %q: expected a whole number of days or weeks, such as 30d", text)
			}
			return time.Duration(count*n) * 24 * time.Hour, nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, usagef("--keep %q: expected a duration such as 30d, 8w or 12h", text)
	}
	return d, nil
}
