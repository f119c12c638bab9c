package backup

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// leftoverAge is how long files are kept that no backup needs: one that is under way, or that was interrupted, may count on them.
const leftoverAge = 24 * time.Hour

// Pruned is what Prune has done, or would do.
type Pruned struct {
	Removed []string `json:"removed"` // backups
	Kept    []string `json:"kept"`
	Files   int      `json:"files"` // removed, besides the manifests
	Bytes   int64    `json:"bytes"`
}

// Prune removes the backups that ended before a time, and the files that no remaining backup needs. For each cluster it keeps the newest backup, and the
// newest one without known damage.
//
// Errors: Unsupported or Corrupted, before anything is removed, if a manifest is unreadable, because the files that it needs are then unknown.
func Prune(ctx context.Context, s Store, before time.Time, dry bool) (*Pruned, error) {
	files, err := takeSurvey(ctx, s)
	if err != nil {
		return nil, err
	}
	var all []*internalv1.BackupManifest
	newest, intact := map[string]string{}, map[string]string{} // by cluster
	err = each(ctx, s, func(id string, m *internalv1.BackupManifest, err error) error {
		if err != nil {
			return fault.Wrap(fault.KindOf(err), err, "nothing was removed, because the files that backup %s needs are unknown; to abandon that backup, delete %s", id, s.URL(manifestName(id)))
		}
		if newest[m.ClusterId] = id; files.problem(m) == "" {
			intact[m.ClusterId] = id
		}
		all = append(all, m)
		return nil
	})
	if err != nil {
		return nil, err
	}
	out := &Pruned{Removed: []string{}, Kept: []string{}}
	released := map[string]bool{} // files of removed backups
	var undeleted error
	for _, m := range all {
		if newest[m.ClusterId] == m.Id || intact[m.ClusterId] == m.Id || time.UnixMicro(m.FinishedUs).After(before) {
			out.Kept = append(out.Kept, m.Id)
			continue
		}
		if !dry {
			if err := s.Delete(ctx, manifestName(m.Id)); err != nil {
				undeleted = cmp.Or(undeleted, err)
				continue
			}
		}
		addFiles(released, m)
		out.Removed = append(out.Removed, m.Id)
	}
	old, err := oldFiles(ctx, s, released)
	if err != nil {
		return nil, err
	}
	copies, err := oldCopies(ctx, s, released)
	if err != nil {
		return nil, err
	}
	deleted, err := (&sweep{store: s, removed: out.Removed, dry: dry, limit: math.MaxInt}).run(ctx, append(old, copies...))
	if err = cmp.Or(undeleted, err); err != nil {
		return nil, err
	}
	for _, e := range deleted {
		out.Files, out.Bytes = out.Files+1, out.Bytes+e.Size
	}
	return out, nil
}

// oldFiles returns the files that are released, or old enough to be leftovers.
func oldFiles(ctx context.Context, s Store, released map[string]bool) (old []objstore.Entry, err error) {
	leftover := time.Now().Add(-leftoverAge)
	err = s.List(ctx, filesFolder, func(e objstore.Entry) error {
		if _, ours := parseName(e.Name); (ours || objstore.IsTemporary(e.Name)) && (released[e.Name] || e.Modified.Before(leftover)) {
			old = append(old, e)
		}
		return nil
	})
	return old, err
}

// sweep deletes the files of a list that no backup or pin names.
type sweep struct {
	store   Store
	removed []string // backups that do not count
	dry     bool
	limit   int // of the deleted files

	unneeded map[string]bool
	read     map[string]bool // backups
	segments bool            // the list has some
}

// run returns the files that it has deleted. A file that cannot be deleted does not keep the others.
func (w *sweep) run(ctx context.Context, files []objstore.Entry) ([]objstore.Entry, error) {
	if len(files) == 0 {
		return nil, nil
	}
	w.unneeded, w.read = map[string]bool{}, map[string]bool{}
	for _, e := range files {
		w.unneeded[e.Name], w.segments = true, w.segments || isSegment(e.Name)
	}
	if err := w.refresh(ctx); err != nil {
		return nil, err
	}
	needed := func(e objstore.Entry) bool { return w.needs(e.Name) }
	files = slices.DeleteFunc(files, needed)
	if files = files[:min(len(files), w.limit)]; w.dry {
		return files, nil
	}
	byCluster := map[string][]string{}
	for _, e := range files {
		cluster := strings.Split(e.Name, "/")[1]
		byCluster[cluster] = append(byCluster[cluster], e.Name)
	}
	var first error
	for cluster, names := range byCluster {
		for len(names) > 0 {
			done, err := deleteUnneeded(ctx, w.store, cluster, names, w)
			if done == 0 {
				return nil, err
			}
			names, first = names[done:], cmp.Or(first, err)
		}
	}
	return slices.DeleteFunc(files, needed), first
}

func (w *sweep) needs(name string) bool { return !w.unneeded[name] }

// refresh reads the pins before and after the manifests, for the same reason as NamedSegments.
func (w *sweep) refresh(ctx context.Context) error {
	if err := w.readPins(ctx); err != nil {
		return err
	}
	ids, err := IDs(ctx, w.store)
	if err != nil {
		return err
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return w.read[id] || slices.Contains(w.removed, id) })
	err = eachOf(ctx, w.store, ids, func(id string, m *internalv1.BackupManifest, err error) error {
		if err != nil {
			return fault.Wrap(fault.KindOf(err), err, "the files that %s needs are unknown", w.store.URL(manifestName(id)))
		}
		for _, p := range m.Partitions {
			for _, f := range FilesOf(p) {
				delete(w.unneeded, f.Name)
			}
		}
		w.read[id] = id != ids[len(ids)-1] // a backup that withdraws the newest manifest may use its ID again
		return nil
	})
	return cmp.Or(err, w.readPins(ctx))
}

func (w *sweep) readPins(ctx context.Context) error {
	if !w.segments {
		return nil
	}
	return eachPinned(ctx, w.store, func(_, segment string) error { delete(w.unneeded, segment); return nil })
}

func addFiles(names map[string]bool, m *internalv1.BackupManifest) {
	for _, p := range m.Partitions {
		for _, f := range FilesOf(p) {
			names[f.Name] = true
		}
	}
}
