package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/restore"
	"github.com/millrace/millrace/internal/fault"
)

func (a *app) restoreCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "restore URL --data DIR [--node K --of N --peers HOST:PORT,...]",
		Short: "Make data folders, or one stream or table, of a backup",
		Long: `Restore makes a cluster's data folders of a backup, as if that cluster had been stopped at the backup's moment. Nothing runs
meanwhile: start the nodes with millrace serve when all folders are there. There may be more or fewer nodes than before, and other
addresses; partitions stay as many as they were.

On each machine say which node it will be, and name the gossip addresses of all nodes, in the same order everywhere. The order in which the
machines restore doesn't matter, and they may do it at once. Without --node one node gets everything.

The new cluster has its own identity: it never mixes with the old one, should that still run. Streams, offsets, consumer groups, producers' sequences,
roles and grants are as they were. Sources and sinks are paused, and alerts are silenced, so that a copy touches no other system: ALTER SINK name
RESUME and DROP SILENCE number let them go on. With --live they do so by themselves: for a cluster that takes the lost one's place.

Retention is suspended, also with --live, because it would delete the records of an old backup at the first start. The command prints the
statements that apply it again. With --apply-retention it is not suspended.

The folder must be empty. A restore that was interrupted is begun anew by the same command.

With --only a single stream or table is restored into a running cluster, beside what is there, under the name that --as gives. Its records are appended
anew, in the order of each partition, and so get new offsets and arrival times.`,
		Example: `  millrace restore s3://bucket/prod --data ./data
  millrace restore s3://bucket/prod --data /var/lib/millrace --node 2 --of 3 --peers db1:7071,db2:7071,db3:7071
  millrace restore /backup/prod --only clicks --as clicks_old --addr db1:7070`,
		Args: cobra.ExactArgs(1),
	}
	plan := restore.Plan{Node: 1, Of: 1}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&plan.Data, "data", "", "folder that the node will have; it must be empty, or new")
	f.IntVar(&plan.Node, "node", 1, "which of the nodes this is, from 1")
	f.IntVar(&plan.Of, "of", 1, "how many nodes the cluster will have")
	f.StringSliceVar(&plan.Peers, "peers", nil, "gossip addresses of all nodes, in order")
	f.StringVar(&plan.Backup, "backup", "", "the backup, as millrace backup list names it (default the newest)")
	f.IntVar(&plan.Replicas, "replicas", 0, "replicas of each partition (default as it was)")
	f.StringSliceVar(&plan.Zones, "zones", nil, "--zone of all nodes, in order, so that replicas needn't move when they start")
	f.BoolVar(&plan.Live, "live", false, "let sources, sinks and notifications go on at once")
	f.BoolVar(&plan.ApplyRetention, "apply-retention", false, "let retention delete old records at the first start, instead of suspending it")
	only := f.String("only", "", "restore one stream or table, into a running cluster")
	as := f.String("as", "", "with --only, the name that it gets")
	addr := addrFlag(c)
	asJSON := f.Bool("json", false, "print the result as a JSON object, and progress on stderr")
	c.RunE = func(c *cobra.Command, args []string) error {
		from, err := backup.Open(args[0])
		if err != nil {
			return &usageError{err}
		}
		if *only != "" || *as != "" {
			return a.restoreOne(c, from, plan, *only, *as, *addr, *asJSON)
		}
		if c.Flags().Changed("addr") {
			return usagef("--addr goes with --only; a whole cluster is restored into --data, while no node runs")
		}
		if plan.Data == "" {
			return usagef("name the folder that the node will have: --data DIR; or --only NAME --as NAME for a stream or table beside the living ones")
		}
		privateFiles()
		progress := &restore.Progress{}
		stop := a.showProgress("restoring", progress, *asJSON)
		res, err := restore.Run(c.Context(), from, plan, a.quietLog(), progress)
		stop()
		if err != nil {
			return interrupted(c.Context(), orOlder(err))
		}
		if *asJSON {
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
		return fmt.Errorf("%w; millrace backup verify tells which backups are whole: restore one of them with --backup", err)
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
		r.Node, r.Of, r.Cluster, r.Partitions, humanBytes(uint64(r.Bytes)), time.Duration(r.Seconds*float64(time.Second)).Round(100*time.Millisecond))
	if len(r.Paused) > 0 {
		fmt.Fprintf(w, "paused sources and sinks: %s; ALTER STREAM | TABLE | SINK name RESUME lets one go on\n", strings.Join(r.Paused, ", "))
	}
	if len(r.Silenced) > 0 {
		fmt.Fprintf(w, "silenced alerts: %s; SHOW SILENCES, then DROP SILENCE number lets receivers hear again\n", strings.Join(r.Silenced, ", "))
	}
	if len(r.Suspended) > 0 {
		fmt.Fprintln(w, "retention is suspended, so these streams grow until you run the following statements, which delete their old records:")
	}
	for _, s := range r.Suspended {
		fmt.Fprintf(w, "  %s;\n", s.Statement)
	}
	next := "start it: millrace serve --data " + plan.Data
	if r.Of > 1 {
		next = fmt.Sprintf("when all %d folders are there, start the nodes: millrace serve --data %s --gossip ...", r.Of, plan.Data)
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
