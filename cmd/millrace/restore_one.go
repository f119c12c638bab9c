package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/cluster/backup/restore"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/node"
	"github.com/millrace/millrace/storage"
)

// spareNode is a node that runs for a while on a backup, on free ports of this machine.
type spareNode struct {
	*childNode
	admin  node.Admin // the backup's roles have their passwords; who restores needs none
	client *client.Client
}

// sparePatience is how long it may take to open what was restored.
const sparePatience = 5 * time.Minute

// startSpare restores a backup into a temporary folder in dir and starts a node on it. Call stop in any case.
func (a *app) startSpare(ctx context.Context, from backup.Store, plan restore.Plan, dir string, progress *restore.Progress) (n *spareNode, res *restore.Result, stop func(), err error) {
	temp, err := os.MkdirTemp(dir, "millrace-restored-")
	if err != nil {
		return nil, nil, func() {}, fmt.Errorf("could not create a directory for the temporary node: %w; use --temp to choose another location", err)
	}
	n = &spareNode{}
	stop = func() {
		if n.client != nil {
			n.client.Close()
		}
		if n.childNode != nil {
			n.terminate()
			n.wait()
		}
		os.RemoveAll(temp)
	}
	plan.Data, plan.Node, plan.Of, plan.Peers, plan.Zones, plan.Live = filepath.Join(temp, "node"), 1, 1, nil, nil, false
	plan.Archive.ReadOnly, plan.Encryption = true, &a.keys
	plan.ApplyRetention = false // the node would delete old records while they are being read
	if res, err = restore.Run(ctx, from, plan, a.quietLog(), progress); err != nil {
		if fault.ReasonOf(err) == storage.ReasonDiskFull {
			err = fmt.Errorf("%w; specify a directory on a larger disk, %s", err, tempFlag(dir))
		}
		return n, nil, stop, err
	}
	if n.childNode, err = startDemoNode("restored", plan.Data, []string{"--http", "127.0.0.1:0", "--pg", "127.0.0.1:0", "--kafka", "127.0.0.1:0",
		"--encryption-key-file", a.keys.File, "--encryption-key-command", a.keys.Command}); err != nil {
		return n, nil, stop, err
	}
	if err = n.await(ctx, sparePatience); err != nil {
		return n, nil, stop, err
	}
	if n.admin, err = node.ReadAdmin(plan.Data); err == nil {
		n.client, err = client.Dial(ctx, []string{n.grpc}, client.WithToken(n.admin.Token))
	}
	return n, res, stop, err
}

// tempFlag is how somebody names another folder for a temporary node.
func tempFlag(dir string) string {
	if dir == "" {
		return "by $TMPDIR"
	}
	return "with --temp"
}

// restoredObject is what restore --only prints with --json.
type restoredObject struct {
	Backup  string `json:"backup"`
	Name    string `json:"name"`
	As      string `json:"as"`
	Kind    string `json:"kind"`
	Records int64  `json:"records"`
	// Omitted counts the dead letters that were left out, because the copy would have decoded them.
	Omitted int64 `json:"omitted_dead_letters,omitempty"`
	// Format is set if the copy has another format than the original, because that one cannot hold the original's rows.
	Format  string  `json:"format,omitempty"`
	Seconds float64 `json:"seconds"`
	// RowSecurity reports that the copy has row-level security without policies, because the original is protected.
	RowSecurity bool `json:"row_security,omitempty"`
	// Stripped counts the Kafka records that have lost headers, a timestamp or a null value.
	Stripped int64 `json:"stripped_records,omitempty"`
	// Unfinished names the columns that a job was still filling, which the copy lacks.
	Unfinished []string `json:"omitted_columns,omitempty"`
	// Unrecorded counts the running cluster's erasures from the original that the archive does not know.
	Unrecorded int `json:"unrecorded_erasures,omitempty"`
	// See restore.Result.
	Skipped       []restore.LaterErasure `json:"skipped_erasures,omitempty"`
	Inherited     []restore.LaterErasure `json:"inherited_erasures,omitempty"`
	Dropped       []string               `json:"omitted_constraints,omitempty"`
	ErasedParents []string               `json:"erased_parents,omitempty"`
}

// restoreOne brings one stream or table of a backup into a running cluster, by way of a node that has nothing else.
func (a *app) restoreOne(c *cobra.Command, from backup.Store, plan restore.Plan, only, as string, addr target, asJSON bool) error {
	switch {
	case only == "" || as == "":
		return usagef("--only and --as must be used together: --only clicks --as clicks_old")
	case plan.Data != "" || plan.Of != 1:
		return usagef("--only restores into a running cluster; specify one of its nodes with --addr instead of a data directory")
	}
	ctx, began := c.Context(), time.Now()
	to, err := connect(ctx, addr)
	if err != nil {
		return err
	}
	defer to.Close()
	privateFiles()
	plan.Only = only
	progress := &restore.Progress{}
	done := a.showProgress("reading the backup", progress, asJSON)
	spare, res, stop, err := a.startSpare(ctx, from, plan, "", progress)
	done()
	defer stop()
	if err != nil {
		return interrupted(ctx, orOlder(err))
	}
	out := restoredObject{Backup: res.Backup, Name: only, As: as, Skipped: res.Skipped, Inherited: res.Inherited, Dropped: res.Dropped, ErasedParents: res.ErasedParents}
	if out.Unrecorded, err = a.unrecordedErasures(ctx, to, only, res); err != nil {
		return err
	}
	if err := copyObject(ctx, spare.client, to, res, &out); err != nil {
		return err
	}
	out.Seconds = time.Since(began).Seconds()
	if a.warnOfDifferences(&out); asJSON {
		return writeJSONLine(a.stdout, out)
	}
	if out.Format != "" {
		fmt.Fprintf(a.stdout, "%s has the format %s, because the format of %s cannot hold all rows with the current columns\n", as, out.Format, only)
	}
	if out.Omitted > 0 {
		fmt.Fprintf(a.stdout, "omitted %s dead letters, which %s would have decoded as rows\n", humanCount(out.Omitted), as)
	}
	if out.RowSecurity {
		fmt.Fprintf(a.stdout, "%s has row-level security without policies, because access to %s is restricted; use CREATE POLICY to admit other roles\n", as, only)
	}
	printSkipped(a.stdout, out.Skipped)
	for _, parent := range out.ErasedParents {
		fmt.Fprintf(a.stdout, "%s may have rows that refer to those erased from %s after the backup; erase them from the copy\n", as, printable(parent))
	}
	what := "records"
	if out.Kind == "table" {
		what = "rows"
	}
	_, err = fmt.Fprintf(a.stdout, "restored %s %s of backup %s as %s: %s %s\n", out.Kind, only, res.Backup, as, humanCount(out.Records), what)
	return err
}

// unrecordedErasures counts the erasures from a relation that the running cluster has made after a backup, and that the archive does not know.
func (a *app) unrecordedErasures(ctx context.Context, c *client.Client, relation string, res *restore.Result) (int, error) {
	lines, err := a.ask(ctx, c, "SHOW ERASURES")
	if err != nil {
		return 0, err
	}
	jobs, started := map[string]bool{}, lines.columns.Index("started")
	for i, line := range lines.rows {
		if at := lines.values[i][started].Int; line["relation"] == relation && line["erased"] != "0" && at > res.At.UnixMicro() && !slices.Contains(res.KnownErasures, at) {
			jobs[line["job"]] = true
		}
	}
	return len(jobs), nil
}

// warnOfDifferences reports what a copy has lost, or should have lost.
func (a *app) warnOfDifferences(out *restoredObject) {
	warnOfInherited(a.stderr, out.Inherited, "restore again")
	if out.Unrecorded > 0 {
		fmt.Fprintf(a.stderr, "millrace: %s may have the data of %d erasure(s) from %s that no backup in this location has recorded; drop it, take a backup to the location, and restore again with --backup %s\n",
			out.As, out.Unrecorded, out.Name, out.Backup)
	}
	if out.Stripped > 0 {
		fmt.Fprintf(a.stderr, "millrace: %s Kafka records lack their headers and timestamps in %s, and null values are empty; restore the cluster to keep them\n", humanCount(out.Stripped), out.As)
	}
	if len(out.Dropped) > 0 {
		fmt.Fprintf(a.stderr, "millrace: %s lacks these constraints and indexes of %s: %s\n", out.As, out.Name, printable(strings.Join(out.Dropped, ", ")))
	}
	if len(out.Unfinished) > 0 {
		fmt.Fprintf(a.stderr, "millrace: %s lacks these columns, which ALTER TABLE was still filling at the backup: %s\n", out.As, printable(strings.Join(out.Unfinished, ", ")))
	}
}
