package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage/objstore"
)

// meteredStore counts requests, listed files and written bytes.
type meteredStore struct {
	Store
	requests, listed, written atomic.Int64
	beforeDelete              func(name string)
}

func (s *meteredStore) Put(ctx context.Context, name string, content []byte) error {
	s.requests.Add(1)
	s.written.Add(int64(len(content)))
	return s.Store.Put(ctx, name, content)
}

func (s *meteredStore) Create(ctx context.Context, name string, content []byte) error {
	s.requests.Add(1)
	s.written.Add(int64(len(content)))
	return s.Store.Create(ctx, name, content)
}

func (s *meteredStore) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	s.requests.Add(1)
	return s.Store.Open(ctx, name)
}

func (s *meteredStore) List(ctx context.Context, dir string, fn func(objstore.Entry) error) error {
	s.requests.Add(1)
	return s.Store.List(ctx, dir, func(e objstore.Entry) error { s.listed.Add(1); return fn(e) })
}

func (s *meteredStore) Delete(ctx context.Context, name string) error {
	if s.requests.Add(1); s.beforeDelete != nil {
		s.beforeDelete(name)
	}
	return s.Store.Delete(ctx, name)
}

// newRounds returns a function that appends ten entries to the cluster's log and runs one round of a continuous backup.
func newRounds(t *testing.T, s Store, f *fakeCluster, warn func(error)) func() *Result {
	var last *Result
	c := &continuous{
		store: s, schedule: Schedule{Every: time.Second, StateEvery: time.Hour, Keep: 24 * time.Hour}, series: series{interval: time.Second},
		dial: func(ctx context.Context, fn func(context.Context, millracev1.BackupClient) error) error {
			return fn(ctx, f)
		},
		done: func(r *Result) { last = r }, lag: &Lag{Warn: warn},
	}
	return func() *Result {
		t.Helper()
		f.end, f.read = f.end+10, nil
		if err := c.round(t.Context(), time.Now()); err != nil {
			t.Fatal(err)
		}
		return last
	}
}

func TestRoundsHaveConstantCost(t *testing.T) {
	folder, _ := openFolder(t)
	s, f := &meteredStore{Store: folder}, &fakeCluster{t: t, id: "c0ffee", first: 1, end: 5, epoch: 1}
	single, _, err := f.take(s)
	if err != nil {
		t.Fatal(err)
	}
	round := newRounds(t, s, f, func(err error) { t.Error(err) })
	var costs [][3]int64
	for range 3 {
		for range 45 {
			if f.first = max(f.end, 300) - 299; round() == nil || len(f.read) != 10 { // retention keeps the log's size constant
				t.Fatalf("a round has read the entries %v", f.read)
			}
		}
		costs = append(costs, [3]int64{s.requests.Swap(0), s.listed.Swap(0), s.written.Swap(0)})
	}
	for i, name := range []string{"requests", "listed files", "written bytes"} {
		if early, late := costs[1][i], costs[2][i]; late > early*5/4 {
			t.Errorf("the %s of 45 rounds have grown from %d to %d", name, early, late)
		}
	}
	list, err := List(t.Context(), s)
	if err != nil || len(list) > keepLatest+3 || list[0].Backup != single.Backup {
		t.Fatalf("%d backups, %v; the single backup must be kept", len(list), err)
	}
	needed := map[string]bool{}
	for _, b := range list {
		m, err := ReadManifest(t.Context(), s, b.Backup)
		if err != nil || b.Problem != "" {
			t.Fatal(err, b.Problem)
		}
		addFiles(needed, m)
	}
	err = s.List(t.Context(), "", func(e objstore.Entry) error {
		if !needed[e.Name] && !strings.HasPrefix(e.Name, manifests) {
			return fmt.Errorf("no backup needs %s", e.Name)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestSeriesNoticesLostFiles(t *testing.T) {
	s, dir := openFolder(t)
	f := &fakeCluster{t: t, id: "c0ffee", first: 1, epoch: 1, facts: entryRecord(t, 0)}
	round := newRounds(t, s, f, func(error) {})
	for name, lose := range map[string]func() error{
		"the archive is emptied": func() error { return os.RemoveAll(dir) },
		"verify finds damage": func() error {
			files, _ := filepath.Glob(filepath.Join(dir, "files", "*", "*", "log-*"))
			for _, path := range files {
				name, _ := filepath.Rel(dir, path)
				if err := errors.Join(os.WriteFile(path, nil, 0o600), RecordDamage(t.Context(), s, filepath.ToSlash(name), true)); err != nil {
					return err
				}
			}
			return nil
		},
		"the log diverges": func() error { f.epoch++; return nil },
	} {
		round()
		if err := lose(); err != nil {
			t.Fatal(err)
		}
		if err := restorable(t.Context(), s, round().Backup, f); err != nil || len(f.read) != int(f.end) {
			t.Errorf("after %s: %d of %d entries were read, %v", name, len(f.read), f.end, err)
		}
	}
}

// TestThinningAnnouncesDeletions checks a manifest that is written between the thinner's last listing and its deletions.
func TestThinningAnnouncesDeletions(t *testing.T) {
	folder, _ := openFolder(t)
	s := &meteredStore{Store: folder}
	file := logFile(t, s, 1, 10)
	m := manifest(t, s, time.Now(), file)
	if err := s.Delete(t.Context(), manifestName(m.Id)); err != nil {
		t.Fatal(err)
	}
	var checked error
	s.beforeDelete = func(name string) {
		if name == file.Name {
			checked = (&taking{store: folder}).checkFiles(t.Context(), m)
		}
	}
	thinner := newThinner(s, m.ClusterId, time.Hour)
	thinner.garbage[file.Name] = true
	if err := thinner.collect(t.Context()); err != nil || !errors.Is(checked, errFilesChanged) {
		t.Errorf("collect returns %v, and the backup's check %v", err, checked)
	}
}

func TestThinned(t *testing.T) {
	const interval, keep = time.Minute, 3 * 24 * time.Hour
	var all []retainedBackup
	now := time.Date(2026, 1, 1, 0, 7, 0, 0, time.UTC)
	for i := range int(5 * 24 * time.Hour / interval) {
		now = now.Add(interval)
		all = append(all, retainedBackup{now.Format(idForm), now, i%60 == 0})
		remove := thinned(all, keep)
		all = slices.DeleteFunc(all, func(b retainedBackup) bool { return slices.Contains(remove, b.id) })
		if len(all) > keepLatest+13+25+4 {
			t.Fatalf("%d backups are kept after %d rounds", len(all), i)
		}
	}
	if age := now.Sub(all[0].at); age > keep || age < keep-24*time.Hour {
		t.Errorf("the oldest backup is %v old", age)
	}
	for i, b := range all[:len(all)-1] {
		age, gap := now.Sub(b.at), all[i+1].at.Sub(b.at)
		if age < keepLatest*interval && gap > interval || age < time.Hour && gap > 10*time.Minute || age < 24*time.Hour && gap > time.Hour || age > 2*time.Hour && !b.counted {
			t.Errorf("a backup that is %v old is followed by a gap of %v; counted: %v", age, gap, b.counted)
		}
	}
}
