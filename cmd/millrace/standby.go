package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/cluster/backup/restore"
)

// continuousFlags adds the flags of backup --every. The function that it returns gives their schedule, or nil for a single backup.
func continuousFlags(c *cobra.Command) func(backup.Reuse) (*backup.Schedule, error) {
	f, schedule := c.Flags(), &backup.Schedule{}
	f.DurationVar(&schedule.Every, "every", 0, "keep running, and take a backup at this interval, such as 10s")
	f.DurationVar(&schedule.StateEvery, "state-every", time.Hour, "with --every, how often to include the state of all views and to count their rows")
	keep := f.String("keep", "30d", "with --every, how long to keep one backup a day, such as 30d or 8w")
	f.DurationVar(&schedule.MaxLag, "max-lag", 0, "with --every, exit with status 1 when the newest backup is older than this (default: never)")
	return func(reuse backup.Reuse) (_ *backup.Schedule, err error) {
		if !f.Changed("every") {
			return nil, requires(c, "--every", "state-every", "keep", "max-lag")
		}
		schedule.Reuse = reuse
		if schedule.Keep, err = parseAge(*keep); err != nil {
			return nil, err
		}
		if err := schedule.Validate(); err != nil {
			return nil, &usageError{err}
		}
		return schedule, nil
	}
}

// followFlags adds the flags of restore --follow. The function that it returns gives their values, or nil without --follow.
func followFlags(c *cobra.Command) func() (*restore.Following, error) {
	f, how := c.Flags(), &restore.Following{}
	follow := f.Bool("follow", false, "keep running as a standby: apply each new backup, and leave the directory unfinished")
	f.StringVar(&how.Cluster, "cluster", "", "with --follow, the cluster whose backups to apply, if several share the archive")
	f.DurationVar(&how.MaxLag, "max-lag", 0, "with --follow, exit with status 1 when the newest applied backup is older than this (default: never)")
	return func() (*restore.Following, error) {
		if !*follow {
			return nil, requires(c, "--follow", "cluster", "max-lag")
		}
		for _, name := range []string{"backup", "live"} {
			if f.Changed(name) {
				return nil, usagef("--%s cannot be combined with --follow; to fail over, replace --follow with --backup ID --live", name)
			}
		}
		if f.Changed("only") || f.Changed("as") {
			return nil, usagef("--follow restores a whole cluster, so it cannot be combined with --only or --as")
		}
		if how.MaxLag < 0 {
			return nil, usagef("--max-lag must be positive, such as 1m")
		}
		return how, nil
	}
}

// requires returns a usage error if one of the named flags is set, since they have no effect without another.
func requires(c *cobra.Command, missing string, names ...string) error {
	for _, name := range names {
		if c.Flags().Changed(name) {
			return usagef("--%s requires %s", name, missing)
		}
	}
	return nil
}

func (a *app) backUpContinuously(ctx context.Context, to backup.Store, dial backup.Dialer, schedule backup.Schedule, asJSON bool) error {
	warn := a.timedWarnings()
	return backup.Continuous(ctx, to, dial, schedule, func(r *backup.Result) {
		if asJSON {
			_ = writeJSONLine(a.stdout, r) // the backups matter more than their report
			return
		}
		state := ""
		if r.State != "none" {
			state = ", with the state of " + r.State + " views"
		}
		fmt.Fprintf(a.stdout, "backup %s is complete, as of %s: %s written in %s%s\n", r.Backup, r.At.Format(time.RFC3339), humanBytes(uint64(r.Written)), tenths(r.Seconds), state)
		for _, u := range r.Uncounted {
			warn(fmt.Errorf("its rows were not counted, so verify --rehearse cannot compare them: %s", u))
		}
	}, warn)
}

func (a *app) followBackups(ctx context.Context, from backup.Store, plan restore.Plan, how restore.Following, asJSON bool) error {
	how.Warn = a.timedWarnings()
	how.Applied = func(r *restore.Applied) {
		if asJSON {
			_ = writeJSONLine(a.stdout, r) // the standby matters more than its report
			return
		}
		fmt.Fprintf(a.stdout, "applied backup %s, as of %s: lag %s, %s read in %s\n", r.Backup, r.At.Format(time.RFC3339), tenths(r.LagSeconds), humanBytes(uint64(r.Bytes)), tenths(r.Seconds))
	}
	return restore.Follow(ctx, from, plan, how, a.quietLog())
}

// timedWarnings returns a function that logs the problems of a long-running command. It is safe for concurrent use.
func (a *app) timedWarnings() func(error) {
	var mu sync.Mutex
	return func(err error) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(a.stderr, "millrace: %s %s\n", time.Now().UTC().Format(time.RFC3339), oneLine(err.Error()))
	}
}

func tenths(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second)).Round(100 * time.Millisecond)
}
