package restore

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Finding is something that is wrong with an archive.
type Finding struct {
	Backups []string `json:"backups"` // that can't be restored for it
	Problem string   `json:"problem"` // names the file
}

// Verified is what Verify has looked at.
type Verified struct {
	Backups  []string  `json:"backups"`
	Files    int       `json:"files"`
	Bytes    int64     `json:"bytes"`
	Findings []Finding `json:"findings"`
	// Unrecorded is the reason why the findings could not be recorded in the archive.
	Unrecorded string `json:"unrecorded,omitempty"`
}

// readers is how many files Verify reads at once. Each is held in memory.
const readers = 4

// Verify reads every file that a backup needs, of all backups when id is empty, and compares its size and SHA-256. Damage is returned as a finding, and is
// recorded in the archive so that no later backup reuses the file. Errors: NotFound without such a backup; an archive that can't be read.
func Verify(ctx context.Context, from backup.Store, id string, progress *Progress) (*Verified, error) {
	out := &Verified{Backups: []string{id}, Findings: []Finding{}}
	if id == "" {
		var err error
		if out.Backups, err = backup.IDs(ctx, from); err != nil {
			return nil, err
		}
		if len(out.Backups) == 0 {
			return nil, fault.New(fault.NotFound, "there is no backup in %s", from.URL(""))
		}
	}
	// Backups share files: each is read once, and one that is damaged is told with all that need it.
	files, used := map[string]*internalv1.BackupFile{}, map[string][]string{}
	for _, b := range out.Backups {
		m, err := backup.ReadManifest(ctx, from, b)
		if id == "" && err != nil && fault.KindOf(err) == fault.NotFound {
			continue // thinned out a moment ago
		}
		if damaged(err) {
			out.Findings = append(out.Findings, Finding{[]string{b}, err.Error()})
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, p := range m.Partitions {
			for _, f := range backup.FilesOf(p) {
				if files[f.Name] == nil {
					files[f.Name] = f
					progress.Total.Add(f.Size)
				}
				used[f.Name] = append(used[f.Name], b)
			}
		}
	}
	known, err := backup.KnownDamage(ctx, from)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for name, f := range files {
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			_, err := backup.ReadFile(ctx, from, f)
			progress.Done.Add(f.Size)
			if err != nil && !damaged(err) {
				return err
			}
			if err != nil {
				if needed, err := anyExists(ctx, from, used[name]); err != nil || !needed {
					return err
				}
			}
			var unrecorded error // the archive may be read-only, which must not prevent verification
			if known[name] != (err != nil) {
				unrecorded = backup.RecordDamage(ctx, from, name, err != nil)
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				out.Findings = append(out.Findings, Finding{used[name], err.Error()})
			}
			if unrecorded != nil {
				out.Unrecorded = unrecorded.Error()
			}
			return nil
		})
	}
	err = g.Wait()
	out.Files, out.Bytes = len(files), progress.Total.Load()
	slices.SortFunc(out.Findings, func(a, b Finding) int { return cmp.Compare(a.Problem, b.Problem) })
	return out, err
}

// anyExists reports whether one of the backups still exists. Their files are removed with them.
func anyExists(ctx context.Context, from backup.Store, ids []string) (bool, error) {
	for _, id := range slices.Backward(ids) {
		if exists, err := backup.Exists(ctx, from, id); exists || err != nil {
			return exists, err
		}
	}
	return false, nil
}

// damaged tells errors that say what an archive holds from those of reading it.
func damaged(err error) bool {
	kind := fault.KindOf(err)
	return err != nil && (kind == fault.Corrupted || kind == fault.Unsupported)
}
