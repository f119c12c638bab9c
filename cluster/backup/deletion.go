package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	// maxDeleted bounds the files of one announcement.
	maxDeleted = 4096
	// deleters is how many files are deleted at once.
	deleters = 8

	// deletingFolder has lists of the files that a command is about to delete, in deleting/CLUSTER/. A list is obeyed for announcementAge, and the
	// deletions end after deleteTimeout. The difference allows for clock skew. An empty list stands for any file.
	deletingFolder  = "deleting"
	announcementAge = 2 * time.Minute
	deleteTimeout   = 30 * time.Second
)

var errBeingDeleted = fmt.Errorf("%w, and another command is deleting it", errFilesChanged)

// references knows which files are needed.
type references interface {
	// refresh accounts for the backups that have appeared since the last call.
	refresh(ctx context.Context) error
	needs(name string) bool
}

// deleteUnneeded deletes files of a cluster that a running backup may be about to reuse. It announces the files and then looks for new manifests, while
// a backup writes its manifest and then looks for announcements. At least one of the two sees the other.
//
// It returns how many of the first names it has dealt with, including those that are needed or that could not be deleted.
func deleteUnneeded(ctx context.Context, s Store, cluster string, names []string, refs references) (done int, err error) {
	damaged, err := KnownDamage(ctx, s)
	if err != nil {
		return 0, err
	}
	names = names[:min(len(names), maxDeleted)]
	began, announcement := time.Now(), deletingFolder+"/"+cluster+"/"+rand.Text()
	deleting, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	age := func() time.Duration { return max(time.Since(began), time.Since(began.Round(0))) } // timers stop while the machine sleeps
	err = s.Put(deleting, announcement, []byte(strings.Join(names, "\n")))
	if err != nil && deleting.Err() == nil { // a full store, which pruning is meant to relieve, still accepts an empty file
		err = s.Put(deleting, announcement, nil)
	}
	if err == nil {
		err = refs.refresh(deleting)
	}
	var deleted []string
	var g errgroup.Group
	g.SetLimit(deleters)
	// The second half of the time is left for the requests that have begun.
	for ; err == nil && done < len(names) && (done == 0 || age() < deleteTimeout/2); done++ {
		if name := names[done]; !refs.needs(name) {
			deleted = append(deleted, name)
			g.Go(func() error {
				if age() >= deleteTimeout {
					return context.DeadlineExceeded
				}
				return deleteFile(deleting, s, name, damaged[name])
			})
		}
	}
	if err = cmp.Or(err, g.Wait()); age() >= deleteTimeout || errors.Is(deleting.Err(), context.DeadlineExceeded) {
		// The store may still execute a request, so the announcement is left to expire.
		return done, cmp.Or(checkLateDeletions(ctx, s, deleted, refs), err)
	}
	// An interrupted command should not leave the announcement behind.
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return done, cmp.Or(err, s.Delete(last, announcement))
}

// checkLateDeletions finds the files that a backup has reused because their deletion outlasted its announcement. No store can fence such a
// request. The record of the damage makes the next backup write them again, and shows in the list of backups until then.
func checkLateDeletions(ctx context.Context, s Store, deleted []string, refs references) (first error) {
	if err := refs.refresh(ctx); err != nil {
		return fault.Wrap(fault.KindOf(err), err, "deletions were delayed, and may have affected a new backup; run millrace backup list to check")
	}
	for _, name := range deleted {
		if refs.needs(name) && errors.Is(s.ReadAt(ctx, name, make([]byte, 1), 0), objstore.ErrMissing) {
			first = cmp.Or(first, errors.Join(fault.New(fault.Corrupted, "the deletion of %s was delayed, and a new backup needs that file; take another backup", s.URL(name)),
				RecordDamage(ctx, s, name, true)))
		}
	}
	return first
}

func deleteFile(ctx context.Context, s Store, name string, damaged bool) error {
	if err := ctx.Err(); err != nil { // a directory ignores the context
		return err
	}
	if err := s.Delete(ctx, name); err != nil || !damaged {
		return err
	}
	return RecordDamage(ctx, s, name, false)
}

// checkAnnounced returns errBeingDeleted if a file that m needs is announced. It reads the lists of all clusters, because a restored cluster names the
// segments of its predecessor.
func checkAnnounced(ctx context.Context, s Store, m *internalv1.BackupManifest) error {
	return s.List(ctx, deletingFolder, func(e objstore.Entry) error {
		if objstore.IsTemporary(e.Name) || time.Since(e.Modified) > announcementAge {
			return nil
		}
		list, err := objstore.ReadAll(ctx, s, e.Name, maxManifest)
		if errors.Is(err, objstore.ErrMissing) {
			return nil
		}
		if err == nil && len(list) == 0 {
			return fault.Wrap(fault.Conflict, errBeingDeleted, "%s", s.URL(e.Name))
		}
		needed := map[string]bool{}
		addFiles(needed, m)
		for _, name := range strings.Fields(string(list)) {
			if needed[name] {
				return fault.Wrap(fault.Conflict, errBeingDeleted, "%s", s.URL(name))
			}
		}
		return err
	})
}
