package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// Applied describes a backup that a standby has applied.
type Applied struct {
	Backup     string    `json:"backup"`
	At         time.Time `json:"at"` // everything is as of this moment
	Cluster    string    `json:"cluster"`
	LagSeconds float64   `json:"lag_seconds"` // from At, by this machine's clock
	Bytes      int64     `json:"bytes"`       // read from the archive
	Seconds    float64   `json:"seconds"`
}

// Following configures Follow.
type Following struct {
	Cluster string        // whose backups to apply; empty: the cluster that the directory follows already, or else that of the newest backup
	MaxLag  time.Duration // see backup.Lag.Max
	Applied func(*Applied)
	Warn    func(error) // must be safe for concurrent use
}

// The archive is polled four times in an interval of the backups, within these bounds.
const (
	minPoll = 250 * time.Millisecond
	maxPoll = 2500 * time.Millisecond
)

// Follow makes plan.Data a standby: it applies the newest backup of a cluster whenever there is one, until ctx ends. The directory remains
// unfinished until Run is called for it. Follow may be interrupted at any point, and continues from there.
//
// It retries the errors of the archive. It returns those of the plan and the directory, and Unsupported for a backup of a newer version; see also
// backup.Lag.Run.
func Follow(ctx context.Context, from backup.Store, plan Plan, how Following, log *slog.Logger) error {
	if err := plan.check(); err != nil {
		return err
	}
	folder, err := openFolder(plan.Data, plan.Encryption, true, 0, log)
	if err != nil {
		return err
	}
	f := &follower{from: from, plan: plan, how: how, folder: folder, cluster: cmp.Or(how.Cluster, folder.standby.Cluster), poll: time.Second}
	f.lag = &backup.Lag{Subject: "the standby", Max: how.MaxLag, Warn: how.Warn}
	return errors.Join(f.lag.Run(ctx, f.run), folder.abandon())
}

type follower struct {
	from   backup.Store
	plan   Plan
	how    Following
	folder *folder
	lag    *backup.Lag

	cluster string // empty until the archive has a backup
	seen    string // the newest backup that was applied or skipped
	other   string // the latest other cluster that was reported
	// interval is that of the latest continuous backup, or 0.
	interval, poll time.Duration
}

// permanent marks an error that a retry cannot fix.
type permanent struct{ error }

func (f *follower) run(ctx context.Context) error {
	backoff := retry.Backoff{Min: time.Second, Max: 10 * time.Second}
	for {
		err := f.round(ctx)
		pause := f.poll
		var p permanent
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, &p):
			return p.error
		case err != nil:
			if failed := f.folder.failure(); failed != nil {
				return failed
			}
			if fault.KindOf(err) == fault.Corrupted {
				err = fmt.Errorf("%w; run millrace backup verify, so that the next backup replaces the damaged files", err)
			}
			f.lag.Failed(err)
			pause = backoff.Next()
		default:
			f.lag.Unchanged()
			backoff.Reset()
		}
		if err := retry.Pause(ctx, pause); err != nil {
			return err
		}
	}
}

// round applies the newest backup, if it is new. Each backup is complete, so those in between need not be read, and may have been thinned out.
func (f *follower) round(ctx context.Context) error {
	id, err := f.newest(ctx)
	if err != nil || id == f.seen {
		return err
	}
	began := time.Now()
	m, err := backup.ReadManifest(ctx, f.from, id)
	if err != nil {
		if fault.KindOf(err) == fault.Unsupported {
			return permanent{err}
		}
		return err
	}
	if has := f.folder.standby; has.Cluster == m.ClusterId && has.Tick > m.Tick { // a slow backup has ended after a later one
		f.seen = id
		return nil
	}
	r, err := newRun(f.from, f.plan, m, &Progress{})
	if err != nil {
		return permanent{err}
	}
	r.folder = f.folder
	if err := r.apply(ctx); err != nil {
		return r.explain(ctx, err)
	}
	file := *f.folder.standby
	file.Backup = id
	if err := f.folder.record(file); err != nil {
		return err
	}
	at, interval := time.UnixMicro(int64(m.Tick)).UTC(), time.Duration(m.IntervalUs)*time.Microsecond
	if f.seen = id; interval > 0 {
		f.interval, f.poll = interval, min(max(interval/4, minPoll), maxPoll)
	}
	f.lag.Reached(at, f.interval)
	f.how.Applied(&Applied{
		Backup: id, At: at, Cluster: m.ClusterId, LagSeconds: max(time.Since(at), 0).Seconds(), Bytes: r.progress.Done.Load(), Seconds: time.Since(began).Seconds(),
	})
	return nil
}

// newest returns the newest backup of the cluster that is followed. The standby never turns to another cluster by itself, because that would
// discard its data in favor of what may be a copy for a test.
func (f *follower) newest(ctx context.Context) (string, error) {
	all, err := backup.IDs(ctx, f.from)
	if err != nil {
		return "", err
	}
	if f.cluster == "" {
		switch current := backup.NewestOfCurrent(all); len(current) {
		case 0:
			return "", fault.New(fault.NotFound, "there is no backup in %s yet", f.from.URL(""))
		case 1:
			f.cluster = backup.ClusterOf(current[0])
		default:
			return "", permanent{fault.New(fault.Invalid, "%s contains backups of %d clusters; choose one, such as --cluster %s (millrace backup list shows the clusters)",
				f.from.URL(""), len(current), backup.ClusterOf(current[0]))}
		}
	}
	ours := backup.OfCluster(all, f.cluster)
	if len(ours) == 0 {
		return "", fault.New(fault.NotFound, "%s has no backup of cluster %s", f.from.URL(""), f.cluster)
	}
	id := ours[len(ours)-1]
	if last := all[len(all)-1]; last != id && backup.ClusterOf(last) != f.other {
		f.other = backup.ClusterOf(last)
		f.how.Warn(fmt.Errorf("this standby follows cluster %s, but cluster %s has a newer backup; to follow that one instead, restart the command with --cluster %[2]s",
			backup.ClusterOf(id), f.other))
	}
	return id, nil
}
