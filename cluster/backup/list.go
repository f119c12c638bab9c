package backup

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Listed is what List tells of a backup.
type Listed struct {
	Backup  string    `json:"backup"`
	At      time.Time `json:"at"` // everything is as of this moment
	Cluster string    `json:"cluster"`
	Objects int       `json:"objects"`
	Bytes   int64     `json:"bytes"` // of all files that it needs
	New     int64     `json:"new"`   // of those that no earlier backup needs
	Seconds float64   `json:"seconds"`
	// Continuous is set for a backup of backup --every, which is removed when it is thinned out.
	Continuous bool   `json:"continuous,omitempty"`
	Problem    string `json:"problem,omitempty"` // its manifest is unreadable, or a file is missing or known to be damaged
}

// List describes the backups of an archive, oldest first.
func List(ctx context.Context, s Store) ([]Listed, error) {
	out := []Listed{}
	seen := map[string]bool{}
	// The backups are listed before the files, so that the files of a backup that ends in between are not reported as missing.
	ids, err := IDs(ctx, s)
	if err != nil {
		return nil, err
	}
	files, err := takeSurvey(ctx, s)
	if err != nil {
		return nil, err
	}
	err = eachOf(ctx, s, ids, func(id string, m *internalv1.BackupManifest, err error) error {
		if err != nil {
			out = append(out, Listed{Backup: id, Problem: err.Error()})
			return nil
		}
		l := Listed{
			Backup: id, At: time.UnixMicro(int64(m.Tick)).UTC(), Cluster: m.ClusterId, Objects: len(m.Objects), Bytes: Size(m),
			Seconds: time.Duration((m.FinishedUs - m.BegunUs) * 1000).Seconds(), Continuous: m.IntervalUs > 0, Problem: files.problem(m),
		}
		for _, p := range m.Partitions {
			for _, f := range FilesOf(p) {
				if !seen[f.Name] {
					seen[f.Name] = true
					l.New += f.Size
				}
			}
		}
		out = append(out, l)
		return nil
	})
	return out, err
}

// each reads all manifests, oldest first. fn gets the error of one that is damaged, or of a newer version; others end it.
func each(ctx context.Context, s Store, fn func(id string, m *internalv1.BackupManifest, err error) error) error {
	all, err := IDs(ctx, s)
	if err != nil {
		return err
	}
	return eachOf(ctx, s, all, fn)
}

func eachOf(ctx context.Context, s Store, ids []string, fn func(id string, m *internalv1.BackupManifest, err error) error) error {
	for _, id := range ids {
		m, err := readManifest(ctx, s, id)
		if kind := fault.KindOf(err); kind == fault.NotFound && err != nil {
			continue // pruned a moment ago
		} else if err != nil && kind != fault.Corrupted && kind != fault.Unsupported {
			return err
		}
		if err := fn(id, m, err); err != nil {
			return err
		}
	}
	return nil
}
