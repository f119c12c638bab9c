package backup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	// keepLatest is how many of the latest continuous backups are always kept.
	keepLatest = 30
	// maxThinned bounds the backups that one round removes, so that a backlog does not delay the next backup.
	maxThinned = 16
)

// retainedBackup is what decides whether a continuous backup is kept.
type retainedBackup struct {
	id      string
	at      time.Time
	counted bool // it has digests
}

// thinned returns the backups to remove, given all continuous backups of a cluster, oldest first. Beyond the latest, one is kept for every five
// minutes of the last hour, for every hour of the last day, and for every day up to keep. That is the first with digests, or else the first.
func thinned(all []retainedBackup, keep time.Duration) (remove []string) {
	if len(all) <= keepLatest {
		return nil
	}
	type period struct {
		length time.Duration
		start  int64
	}
	chosen, now, lastCounted := map[period]retainedBackup{}, all[len(all)-1].at, ""
	for _, b := range all {
		if b.counted {
			lastCounted = b.id
		}
	}
	for _, b := range all[:len(all)-keepLatest] {
		age, length := now.Sub(b.at), 24*time.Hour
		switch {
		case age > keep:
			remove = append(remove, b.id)
			continue
		case age < time.Hour:
			length = 5 * time.Minute
		case age < 24*time.Hour:
			length = time.Hour
		}
		p := period{length, b.at.Truncate(length).Unix()}
		switch first, taken := chosen[p]; {
		case !taken:
			chosen[p] = b
		case b.counted && !first.counted:
			remove, chosen[p] = append(remove, first.id), b
		default:
			remove = append(remove, b.id)
		}
	}
	return slices.DeleteFunc(remove, func(id string) bool { return id == lastCounted })
}

// thinner removes a cluster's older continuous backups and their files. It counts the references to files in memory, so a round reads only the
// manifests that have appeared or that it removes.
type thinner struct {
	store   Store
	cluster string
	keep    time.Duration

	known   map[string]*retainedBackup // the cluster's backups; nil for one that is not continuous
	refs    map[string]int             // the number of known backups that need each file
	garbage map[string]bool            // files to delete unless a backup needs them
}

func newThinner(s Store, cluster string, keep time.Duration) *thinner {
	return &thinner{store: s, cluster: cluster, keep: keep, known: map[string]*retainedBackup{}, refs: map[string]int{}, garbage: map[string]bool{}}
}

// thin runs after the backup m, which has written the given files. It does not need some of them, because they were merged at once.
func (t *thinner) thin(ctx context.Context, m *internalv1.BackupManifest, timeline string, written []string) error {
	t.add(m)
	for _, name := range written {
		t.garbage[name] = true
	}
	if err := t.refresh(ctx); err != nil {
		clear(t.garbage) // keeps it bounded; findLeftovers finds these files later
		return err
	}
	var all []retainedBackup
	for _, id := range slices.Sorted(maps.Keys(t.known)) {
		if b := t.known[id]; b != nil {
			all = append(all, *b)
		}
	}
	remove := thinned(all, t.keep)
	for _, id := range remove[:min(len(remove), maxThinned)] {
		if err := t.remove(ctx, id); err != nil {
			return err
		}
	}
	if m.CountedBackup == "" {
		if err := t.findLeftovers(ctx, timeline); err != nil {
			return err
		}
	}
	return t.collect(ctx)
}

func (t *thinner) add(m *internalv1.BackupManifest) {
	if t.known[m.Id] = nil; m.IntervalUs > 0 {
		at, _, _ := parseID(m.Id)
		t.known[m.Id] = &retainedBackup{m.Id, at, m.CountedBackup == ""}
	}
	t.count(m, 1)
}

func (t *thinner) count(m *internalv1.BackupManifest, by int) {
	for _, p := range m.Partitions {
		for _, f := range DataFiles(p) {
			if t.refs[f.Name] += by; t.refs[f.Name] == 0 {
				delete(t.refs, f.Name)
				t.garbage[f.Name] = true
			}
		}
	}
}

// refresh accounts for the backups that other commands have added or removed.
func (t *thinner) refresh(ctx context.Context) error {
	ids, err := IDs(ctx, t.store)
	if err != nil {
		return err
	}
	ids = OfCluster(ids, t.cluster)
	for id := range t.known {
		if _, exists := slices.BinarySearch(ids, id); !exists { // its files are unknown, so all are counted again
			clear(t.known)
			clear(t.refs)
		}
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { _, known := t.known[id]; return known })
	return eachOf(ctx, t.store, ids, func(id string, m *internalv1.BackupManifest, err error) error {
		if err != nil {
			return fault.Wrap(fault.KindOf(err), err, "the files that backup %s needs are unknown; to abandon that backup, delete %s", id, t.store.URL(manifestName(id)))
		}
		t.add(m)
		return nil
	})
}

func (t *thinner) remove(ctx context.Context, id string) error {
	m, err := readManifest(ctx, t.store, id)
	if err == nil {
		err = t.store.Delete(ctx, manifestName(id))
	}
	if err != nil {
		return fault.Wrap(fault.KindOf(err), err, "%s", t.store.URL(manifestName(id)))
	}
	delete(t.known, id)
	t.count(m, -1)
	return nil
}

// findLeftovers finds what interrupted commands have left, and deletes the copies of segments that no backup needs.
func (t *thinner) findLeftovers(ctx context.Context, timeline string) error {
	before := time.Now().Add(-leftoverAge)
	err := t.store.List(ctx, filesFolder+"/"+timeline, func(e objstore.Entry) error {
		if _, ours := parseName(e.Name); (ours || objstore.IsTemporary(e.Name)) && e.Modified.Before(before) {
			t.garbage[e.Name] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = t.store.List(ctx, deletingFolder+"/"+t.cluster, func(e objstore.Entry) error {
		if time.Since(e.Modified) > announcementAge {
			t.garbage[e.Name] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	copies, err := oldCopies(ctx, t.store, nil)
	if err == nil {
		_, err = (&sweep{store: t.store, limit: maxDeleted}).run(ctx, copies)
	}
	return err
}

func (t *thinner) needs(name string) bool { return t.refs[name] > 0 }

// collect deletes a part of the garbage.
func (t *thinner) collect(ctx context.Context) error {
	maps.DeleteFunc(t.garbage, func(name string, _ bool) bool { return t.needs(name) })
	if len(t.garbage) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(t.garbage))
	done, err := deleteUnneeded(ctx, t.store, t.cluster, names, t)
	for _, name := range names[:done] {
		delete(t.garbage, name) // findLeftovers finds a file that could not be deleted
	}
	return err
}
