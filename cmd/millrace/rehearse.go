package main

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/cluster/backup/restore"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// rehearsal is how what a backup gives compares with what the cluster had.
type rehearsal struct {
	Backup    string     `json:"backup"`
	At        time.Time  `json:"at"`
	Same      int        `json:"same"`
	Different int        `json:"different"`
	Unknown   int        `json:"unknown"` // that one side couldn't compute
	Objects   []compared `json:"objects"`
	Seconds   float64    `json:"seconds"`
}

// compared is one stream, table or view.
type compared struct {
	Name     string `json:"name"`
	Kind     string `json:"kind"`
	Rows     uint64 `json:"rows"`
	Restored uint64 `json:"restored_rows"`
	Result   string `json:"result"` // same, different or unknown
	Why      string `json:"why,omitempty"`
}

// rehearse restores a backup into a temporary node, lets it compute its views, and compares everything as of the backup's moment.
func (a *app) rehearse(ctx context.Context, from backup.Store, url, id, temp string, asJSON bool) (*rehearsal, error) {
	began := time.Now()
	m, err := backup.ReadManifest(ctx, from, id)
	if err != nil {
		return nil, err
	}
	if id == "" && m.CountedBackup != "" { // only that one has digests to compare
		if m, err = backup.ReadManifest(ctx, from, m.CountedBackup); err != nil {
			return nil, err
		}
	}
	privateFiles()
	progress := &restore.Progress{}
	done := a.showProgress("restoring", progress, asJSON)
	spare, res, stop, err := a.startSpare(ctx, from, restore.Plan{Backup: m.Id, Compare: true, Archive: restore.Archive{URL: url}}, temp, progress)
	done()
	defer stop()
	if err != nil {
		return nil, err
	}
	got, err := spare.digest(ctx, m.Tick)
	if err != nil {
		return nil, fmt.Errorf("the restored node cannot read all data as of the time of the backup: %w", err)
	}
	out := compareObjects(m.Objects, got)
	out.Backup, out.At, out.Seconds = res.Backup, res.At, time.Since(began).Seconds()
	if asJSON {
		return out, nil
	}
	for _, o := range out.Objects {
		if o.Result != "same" {
			fmt.Fprintf(a.stdout, "%s %s is %s: it had %d rows, restored %d %s\n", o.Kind, o.Name, o.Result, o.Rows, o.Restored, o.Why)
		}
	}
	_, err = fmt.Fprintf(a.stdout, "backup %s restored in %s: %d streams, tables and views are the same, %d different, %d could not be compared\n",
		out.Backup, time.Since(began).Round(time.Second), out.Same, out.Different, out.Unknown)
	return out, err
}

// digest asks until the node has computed its views.
func (n *spareNode) digest(ctx context.Context, tick uint64) ([]*millracev1.ObjectDigest, error) {
	for {
		var resp *millracev1.DigestResponse
		err := n.client.Cluster().Backup(ctx, func(ctx context.Context, b millracev1.BackupClient) (err error) {
			resp, err = b.Digest(ctx, &millracev1.DigestRequest{Tick: tick})
			return err
		})
		if err == nil {
			return resp.Objects, nil
		}
		if !fault.Retryable(err) && fault.KindOf(err) != fault.Deadline || ctx.Err() != nil {
			return nil, err
		}
		_ = retry.Pause(ctx, reportInterval)
	}
}

func compareObjects(had []*internalv1.BackupObject, got []*millracev1.ObjectDigest) *rehearsal {
	restored := map[uint64]*millracev1.ObjectDigest{}
	for _, o := range got {
		restored[o.Id] = o
	}
	out := &rehearsal{Objects: []compared{}}
	for _, o := range had {
		c := compared{Name: o.Name, Kind: o.Kind, Rows: o.Rows, Why: o.Why, Result: "unknown"}
		r := restored[o.Id]
		c.Restored = r.GetRows()
		if c.Why == "" {
			c.Why = r.GetWhy()
		}
		countOnly := o.Kind == "stream" && len(o.Digest) == 0
		switch {
		case r == nil:
			c.Result, c.Why = "different", "it is missing"
		case c.Why != "":
		case o.Rows == r.Rows && (countOnly || bytes.Equal(o.Digest, r.Digest)):
			c.Result = "same"
		case countOnly && o.Rows < r.Rows:
			c.Why = "the release that took the backup did not count all records of a topic"
		default:
			c.Result = "different"
		}
		switch c.Result {
		case "same":
			out.Same++
		case "different":
			out.Different++
		default:
			out.Unknown++
		}
		out.Objects = append(out.Objects, c)
	}
	return out
}
