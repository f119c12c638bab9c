package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cluster/backup/restore"
	"github.com/millrace/millrace/internal/fault"
)

func (a *app) restoreCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "restore URL --data DIR [--node K --of N --peers HOST:PORT,...]",
		Short: "Restore a cluster, or one stream or table, from a backup",
		Long: `Create the data directories of a cluster from a backup, as if the cluster had been stopped at the
time of the backup. The restore is offline: start the nodes with millrace serve after all
directories have been restored. The number of nodes and their addresses may differ from the original
cluster. It has as many partitions as the backup; millrace cluster grow adds more.

On each machine, pass its position with --node and the number of nodes with --of. List the gossip
addresses of all nodes with --peers, in the same order on every machine. The machines can restore in
any order, or concurrently. Without --node, a single node receives all the data.

The new cluster has its own identity, so it never merges with the original cluster if that is still
running. Streams, offsets, consumer groups, producer sequence numbers, roles and grants are
preserved.

Sources and sinks are paused and alerts are silenced, so that a copy does not affect other systems.
Resume them with statements such as ALTER SINK name RESUME and DROP SILENCE number. If the new
cluster replaces a lost one, pass --live to resume them automatically.

Retention is suspended, even with --live, because it would delete the records of an old backup at
the first start. The command prints the statements that enable it again. Pass --apply-retention to
keep retention enabled.

The data directory must be empty, or a standby. After an interruption, run the same command again.

With --follow, the directory becomes a standby. The command runs until it is interrupted, applies
each new backup of the cluster, and prints its lag. No node starts on the directory yet. To fail
over, stop the command on every machine, run it with --backup ID --live instead of --follow, and
start the nodes. The exit status of --follow is 1 if it is interrupted while it is behind, or if
--max-lag is exceeded.

With --only, the command restores a single stream or table into a running cluster, under the name
given by --as. Existing objects are not changed. The records are appended again in the order of each
key, so they get new offsets and arrival times. The copy gets its name only when it is complete.`,
		Example: `  millrace restore s3://bucket/prod --data ./data
  millrace restore s3://bucket/prod --data /var/lib/millrace --node 2 --of 3 --peers db1:7071,db2:7071,db3:7071
  millrace restore s3://bucket/prod --data ./standby --follow
  millrace restore s3://bucket/prod --data ./standby --backup 20261220T194501Z-c0ffee42 --live
  millrace restore /backup/prod --only clicks --as clicks_old --addr db1:7070`,
		Args: cobra.ExactArgs(1),
	}
	plan := restore.Plan{Node: 1, Of: 1, Encryption: &a.keys}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&plan.Data, "data", "", "data directory to restore into; must be empty, not exist, or be a standby")
	f.IntVar(&plan.Node, "node", 1, "position of this node in --peers, starting at 1")
	f.IntVar(&plan.Of, "of", 1, "number of nodes in the restored cluster")
	f.StringSliceVar(&plan.Peers, "peers", nil, "gossip addresses of all nodes, in the same order on every machine")
	f.StringVar(&plan.Backup, "backup", "", "backup to restore, as named by millrace backup list (default: the newest)")
	f.IntVar(&plan.Replicas, "replicas", 0, "number of replicas of each partition (default: as in the backup)")
	f.StringSliceVar(&plan.Zones, "zones", nil, "--zone of each node, in the order of --peers, so that replicas need not move after the nodes start")
	f.BoolVar(&plan.Live, "live", false, "resume sources, sinks and notifications at the first start")
	f.BoolVar(&plan.ApplyRetention, "apply-retention", false, "let retention delete old records at the first start, instead of suspending it")
	f.StringVar(&plan.Erasures, "erasures", restore.OwnErasures, "which later ERASE statements to repeat: own (of this cluster, and of those that replaced it with --live), original (only of this cluster), all (also of copies), or none")
	following := followFlags(c)
	archive := f.String("archive", "", "with tiered storage, the archive of the restored cluster, to which the segments are copied (default: URL, where they are read in place)")
	only := f.String("only", "", "stream or table to restore into a running cluster, instead of restoring the whole backup")
	as := f.String("as", "", "with --only, name of the restored stream or table")
	addr := addrFlag(c)
	asJSON := f.Bool("json", false, "print the result as a JSON object, and progress on stderr")
	c.RunE = func(c *cobra.Command, args []string) error {
		from, err := a.openStore(args[0])
		if err != nil {
			return &usageError{err}
		}
		if plan.Archive.URL, err = absoluteURL(args[0]); err != nil {
			return err
		}
		follow, err := following()
		if err != nil {
			return err
		}
		if *only != "" || *as != "" {
			return a.restoreOne(c, from, plan, *only, *as, *addr, *asJSON)
		}
		if c.Flags().Changed("addr") {
			return usagef("--addr requires --only; a whole cluster is restored offline, into --data")
		}
		if plan.Data == "" {
			return usagef("specify the node's data directory with --data DIR, or restore one stream or table into a running cluster with --only NAME --as NAME")
		}
		if *archive != "" {
			if plan.Archive.Store, err = a.openStore(*archive); err != nil {
				return &usageError{err}
			}
			if plan.Archive.URL, err = absoluteURL(*archive); err != nil {
				return err
			}
		}
		privateFiles()
		if follow != nil {
			return a.followBackups(c.Context(), from, plan, *follow, *asJSON)
		}
		progress := &restore.Progress{}
		stop := a.showProgress("restoring", progress, *asJSON)
		res, err := restore.Run(c.Context(), from, plan, a.quietLog(), progress)
		stop()
		if err != nil {
			return interrupted(c.Context(), orOlder(err))
		}
		if warnOfInherited(a.stderr, res.Inherited, "before you start the node, restore into an empty directory"); *asJSON {
			return writeJSONLine(a.stdout, res)
		}
		return writeRestored(a.stdout, res, plan)
	}
	return c
}

// quietLog has what an operator of a command must know.
func (a *app) quietLog() *slog.Logger {
	return slog.New(slog.NewTextHandler(a.stderr, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: errorText}))
}

// orOlder says what to do about a damaged archive.
func orOlder(err error) error {
	if fault.KindOf(err) == fault.Corrupted && err != nil {
		return fmt.Errorf("%w; run millrace backup verify to find an intact backup, and restore it with --backup", err)
	}
	return err
}

// interrupted says what to do after Ctrl-C.
func interrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted; run the same command again")
	}
	return err
}

func writeRestored(w io.Writer, r *restore.Result, plan restore.Plan) error {
	fmt.Fprintf(w, "restored backup %s, as of %s, into %s\n", r.Backup, r.At.Format(time.RFC3339), plan.Data)
	fmt.Fprintf(w, "node %d of %d of the new cluster %s; %d partitions, %s read in %s\n",
		r.Node, r.Of, r.Cluster, r.Partitions, humanBytes(uint64(r.Bytes)), tenths(r.Seconds))
	if r.Archive != "" {
		fmt.Fprintf(w, "the cluster's archive is %s; it holds older records, so every node must be able to reach it\n", r.Archive)
		fmt.Fprintln(w, retireAdvice)
	}
	if len(r.Paused) > 0 {
		fmt.Fprintf(w, "paused sources and sinks: %s; ALTER STREAM | TABLE | SINK name RESUME resumes one\n", strings.Join(r.Paused, ", "))
	}
	if len(r.Receivers) > 0 {
		fmt.Fprintf(w, "receivers restored without credentials: %s; run CREATE OR REPLACE RECEIVER for each one that had a password, token, secret or secret URL\n",
			strings.Join(r.Receivers, ", "))
	}
	if len(r.Silenced) > 0 {
		fmt.Fprintf(w, "silenced alerts: %s; SHOW SILENCES, then DROP SILENCE number resumes notifications\n", strings.Join(r.Silenced, ", "))
	}
	if r.Erasures > 0 {
		fmt.Fprintf(w, "%d erasure(s) after the backup are applied again when the cluster starts; see SHOW ERASURES\n", r.Erasures)
	}
	printSkipped(w, r.Skipped)
	if r.Catalog.GetAccess().GetClosed() {
		fmt.Fprintln(w, "roles, tokens, privileges and policies are those of the backup; repeat any revocations since then")
	}
	if len(r.Suspended) > 0 {
		fmt.Fprintln(w, "retention is suspended, so these streams grow until you run the following statements, which delete their old records:")
	}
	for _, s := range r.Suspended {
		fmt.Fprintf(w, "  %s;\n", s.Statement)
	}
	next := "start it: millrace serve --data " + plan.Data
	if r.Of > 1 {
		next = fmt.Sprintf("when all %d directories have been restored, start the nodes: millrace serve --data %s --gossip ...", r.Of, plan.Data)
	}
	_, err := fmt.Fprintln(w, next)
	return err
}

// showProgress tells on stderr how far reading an archive is: JSON objects each second, else a bar with the time left if stderr is a terminal.
func (a *app) showProgress(what string, p *restore.Progress, asJSON bool) (stop func()) {
	if !asJSON && !isTerminal(a.stderr) {
		return func() {}
	}
	bar := progressbar.NewOptions64(-1, progressbar.OptionSetWriter(a.stderr), progressbar.OptionShowBytes(true), progressbar.OptionSetWidth(30),
		progressbar.OptionClearOnFinish(), progressbar.OptionSetPredictTime(true), progressbar.OptionSetVisibility(!asJSON))
	bar.Describe(what)
	done, interval := make(chan struct{}), reportInterval
	if asJSON {
		interval = time.Second
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-done:
				bar.Clear()
				return
			}
			now, total := p.Done.Load(), p.Total.Load()
			if asJSON {
				writeJSONLine(a.stderr, map[string]int64{"done_bytes": now, "total_bytes": total})
			} else if total > 0 {
				bar.ChangeMax64(total)
				bar.Set64(min(now, total-1)) // a full bar ends
			}
		}
	})
	return func() {
		close(done)
		wg.Wait()
	}
}

func printSkipped(w io.Writer, skipped []restore.LaterErasure) {
	for _, e := range skipped {
		fmt.Fprintf(w, "not repeated: the erasure from %s at %s in cluster %s; if it applies to this data, restore with --erasures=all\n",
			printable(e.Relation), e.At.Format(time.RFC3339), cmp.Or(e.Cluster, "(unknown)"))
	}
}

// warnOfInherited lists the repeated erasures that another cluster has made. remedy says how to restore again.
func warnOfInherited(w io.Writer, inherited []restore.LaterErasure, remedy string) {
	for _, e := range inherited {
		fmt.Fprintf(w, "millrace: the erasure from %s at %s is repeated, because its cluster %s was restored with --live; if that was only a copy, then %s with --erasures=original\n",
			printable(e.Relation), e.At.Format(time.RFC3339), cmp.Or(e.Cluster, "(unknown)"), remedy)
	}
}
