package backup

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// interleavedStore runs a function before the first write or deletion of a name with a prefix.
type interleavedStore struct {
	Store
	prefix string
	before func()
	once   sync.Once
}

func (s *interleavedStore) reach(name string) Store {
	if strings.HasPrefix(name, s.prefix) {
		s.once.Do(s.before)
	}
	return s.Store
}

func (s *interleavedStore) Put(ctx context.Context, name string, content []byte) error {
	return s.reach(name).Put(ctx, name, content)
}

func (s *interleavedStore) Delete(ctx context.Context, name string) error {
	return s.reach(name).Delete(ctx, name)
}

// TestBackupDuringPrune lets a backup reuse a file that a running prune has already chosen.
func TestBackupDuringPrune(t *testing.T) {
	for prefix, want := range map[string]error{deletingFolder: nil, filesFolder: errBeingDeleted} {
		s, _ := openFolder(t)
		f := &fakeCluster{t: t, id: "one", first: 1, end: 5, epoch: 1}
		for _, facts := range []string{"\x01a", "\x01b"} {
			f.facts = []byte(facts)
			if _, _, err := f.take(s); err != nil {
				t.Fatal(err)
			}
		}
		got := errors.New("no backup was attempted")
		racing := &interleavedStore{Store: s, prefix: prefix, before: func() {
			f.facts = []byte("\x01a")
			attempt := &taking{store: s, files: newInventory(s, ReuseVerified, func(error) {}), progress: &Progress{}}
			got = attempt.run(t.Context(), f)
		}}
		if _, err := Prune(t.Context(), racing, time.Now(), false); err != nil || !errors.Is(got, want) {
			t.Fatalf("at %s, the prune returns %v and the backup %v", prefix, err, got)
		}
		if list, err := List(t.Context(), s); err != nil || list[len(list)-1].Problem != "" {
			t.Errorf("at %s: %+v, %v", prefix, list, err)
		}
	}
}

// lossyStore creates files, but reports an error.
type lossyStore struct {
	Store
	err error
}

func (s lossyStore) Create(ctx context.Context, name string, content []byte) error {
	return errors.Join(s.Store.Create(ctx, name, content), s.err)
}

func TestLostManifestResponse(t *testing.T) {
	for _, lost := range []error{objstore.ErrExists, fault.New(fault.Unavailable, "HTTP status 500")} {
		s, _ := openFolder(t)
		r, _, err := (&fakeCluster{t: t, id: "one", first: 1, end: 5, epoch: 1}).take(lossyStore{s, lost})
		if ids, _ := IDs(t.Context(), s); err != nil || len(ids) != 1 || ids[0] != r.Backup {
			t.Errorf("after %q, the backups are %v: %v", lost, ids, err)
		}
	}
}

// TestDelayedDeletion suspends a prune until its announcement has expired, and a backup has reused the file.
func TestDelayedDeletion(t *testing.T) {
	s, _ := openFolder(t)
	f := &fakeCluster{t: t, id: "one", first: 1, end: 5, epoch: 1}
	take := func(facts string) {
		f.facts = []byte(facts)
		if _, _, err := f.take(s); err != nil {
			t.Error(err)
		}
	}
	take("\x01a")
	take("\x01b")
	before, suspended, resumed := time.Now(), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(resumed)
		<-suspended
		if err := s.List(t.Context(), deletingFolder, func(e objstore.Entry) error { return s.Delete(t.Context(), e.Name) }); err != nil {
			t.Error(err)
		}
		take("\x01a")
	}()
	synctest.Test(t, func(t *testing.T) {
		slow := &interleavedStore{Store: s, prefix: filesFolder, before: func() {
			time.Sleep(announcementAge)
			close(suspended)
			<-resumed
		}}
		if _, err := Prune(t.Context(), slow, before, false); err == nil || !strings.Contains(err.Error(), "take another backup") {
			t.Errorf("the prune returns %v", err)
		}
	})
	take("\x01a")
	list, err := List(t.Context(), s)
	if err != nil || len(list) != 3 || list[1].Problem+list[2].Problem != "" {
		t.Errorf("after another backup: %+v, %v", list, err)
	}
}
