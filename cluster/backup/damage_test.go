package backup

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/systems"
)

// restorable checks a backup as a restore reads it: every file matches its hash, and the log has each entry of the cluster.
func restorable(ctx context.Context, s Store, id string, f *fakeCluster) error {
	m, err := ReadManifest(ctx, s, id)
	if err != nil {
		return err
	}
	p, found := m.Partitions[0], map[string]bool{}
	for _, file := range p.Log {
		if err := Entries(ctx, s, file, func(e *internalv1.LogEntry) error { found[string(e.Header)] = true; return nil }); err != nil {
			return err
		}
	}
	for lsn := f.first; lsn <= f.end; lsn++ {
		if !found[fmt.Sprint(lsn)] {
			return fmt.Errorf("entry %d is missing", lsn)
		}
	}
	_, err = ReadFile(ctx, s, p.Facts[0])
	return err
}

// damageFile flips a bit in a file, truncates it, extends it or removes it.
func damageFile(t *testing.T, path string, random *rand.Rand) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	switch how := random.IntN(6); {
	case how == 0 || len(content) == 0:
		err = os.Remove(path)
	case how == 1:
		err = os.WriteFile(path, content[:random.IntN(len(content))], 0o600)
	case how == 2:
		err = os.WriteFile(path, append(content, 0), 0o600)
	default:
		content[random.IntN(len(content))] ^= 1 << random.IntN(8)
		err = os.WriteFile(path, content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// damageBetweenBackups returns an error if a backup that reported success cannot be restored. modes are the choices for each backup. If verify is true,
// damage is recorded as "backup verify" does.
func damageBetweenBackups(t *testing.T, seed uint64, steps int, modes []Reuse, verify bool) error {
	ctx, random := t.Context(), rand.New(rand.NewPCG(seed, 1))
	s, dir := openFolder(t)
	f := &fakeCluster{t: t, id: "one", first: 1, end: 1, epoch: 1}
	for step := range steps {
		f.end += random.Uint64N(4)
		if random.IntN(15) == 0 { // retention
			f.first += random.Uint64N(f.end - f.first + 1)
		}
		f.facts, f.reuse = entryRecord(t, uint64(step/5)), modes[random.IntN(len(modes))]
		r, _, err := f.take(s)
		if err != nil {
			t.Fatalf("step %d: %v", step, err)
		}
		if err := restorable(ctx, s, r.Backup, f); err != nil {
			return fmt.Errorf("step %d: %w", step, err)
		}
		m, err := ReadManifest(ctx, s, r.Backup)
		if err != nil {
			t.Fatal(err)
		}
		// The undisturbed steps let enough small files accumulate to be merged.
		if files := FilesOf(m.Partitions[0]); step%40 > 24 && random.IntN(3) > 0 {
			victim := files[random.IntN(len(files))].Name
			damageFile(t, filepath.Join(dir, victim), random)
			if verify {
				err = RecordDamage(ctx, s, victim, true)
			}
		} else if random.IntN(3) == 0 {
			_, err = Prune(ctx, s, time.Now(), false)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return nil
}

func TestDamageBetweenBackups(t *testing.T) {
	seed, steps := systems.Seed(t), systems.Steps(t, 80)
	if err := damageBetweenBackups(t, seed, steps, []Reuse{ReuseVerified}, false); err != nil {
		t.Errorf("undetected damage: %v", err)
	}
	if err := damageBetweenBackups(t, seed, steps, []Reuse{ReuseVerified, ReuseTrusted, ReuseTrusted, ReuseTrusted, ReuseNone}, true); err != nil {
		t.Errorf("recorded damage: %v", err)
	}
	// The planted mistake is to reuse files by name and size.
	if damageBetweenBackups(t, seed, 400, []Reuse{ReuseTrusted}, false) == nil {
		t.Error("the test does not notice reuse of a damaged file")
	}
}

// readCounter counts the reads of files other than manifests.
type readCounter struct {
	Store
	reads int
}

func (c *readCounter) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, filesFolder) {
		c.reads++
	}
	return c.Store.Open(ctx, name)
}

func TestReuseModes(t *testing.T) {
	folder, _ := openFolder(t)
	s, f := &readCounter{Store: folder}, &fakeCluster{t: t, id: "one", first: 1, end: 5, epoch: 1}
	for _, tt := range []struct {
		reuse                    Reuse
		fromCluster, fromArchive int
	}{{ReuseVerified, 5, 0}, {ReuseVerified, 0, 1}, {ReuseTrusted, 0, 0}, {ReuseNone, 5, 0}} {
		f.reuse, s.reads = tt.reuse, 0
		r, _, err := f.take(s)
		if err != nil || len(f.read) != tt.fromCluster || s.reads != tt.fromArchive || (r.Written == r.Bytes) != (tt.fromCluster > 0) {
			t.Errorf("%+v: read %d entries and %d files: %+v, %v", tt, len(f.read), s.reads, r, err)
		}
	}
}

func TestListAndPruneKnowDamage(t *testing.T) {
	s, dir := openFolder(t)
	old := time.Now().Add(-72 * time.Hour)
	intact, flipped, removed := logFile(t, s, 1, 2), logFile(t, s, 3, 4), logFile(t, s, 3, 5)
	backups := []*internalv1.BackupManifest{manifest(t, s, old, intact), manifest(t, s, old, intact, flipped), manifest(t, s, old, intact, removed)}
	if err := os.Remove(filepath.Join(dir, removed.Name)); err != nil {
		t.Fatal(err)
	}
	if err := RecordDamage(t.Context(), s, flipped.Name, true); err != nil {
		t.Fatal(err)
	}
	list, err := List(t.Context(), s)
	if err != nil || list[0].Problem != "" || !strings.HasSuffix(list[1].Problem, "is damaged") || !strings.HasSuffix(list[2].Problem, "is missing") {
		t.Fatalf("%+v, %v", list, err)
	}
	pruned, err := Prune(t.Context(), s, time.Now(), false)
	if err != nil || !slices.Equal(pruned.Kept, []string{backups[0].Id, backups[2].Id}) {
		t.Errorf("the only intact backup must be kept: %+v, %v", pruned, err)
	}
	if damaged, err := KnownDamage(t.Context(), s); err != nil || len(damaged) != 0 {
		t.Errorf("the marker of a pruned file remains: %v, %v", damaged, err)
	}
}

// pruningStore deletes a file just before the first manifest is created, as a concurrent prune may.
type pruningStore struct {
	Store
	victim string
}

func (s *pruningStore) Create(ctx context.Context, name string, content []byte) error {
	if s.victim != "" {
		if err := s.Delete(ctx, s.victim); err != nil {
			return err
		}
		s.victim = ""
	}
	return s.Store.Create(ctx, name, content)
}

func TestFileDeletedDuringBackup(t *testing.T) {
	s, _ := openFolder(t)
	f := &fakeCluster{t: t, id: "one", first: 1, end: 5, epoch: 1, facts: entryRecord(t, 1)}
	if _, _, err := f.take(s); err != nil {
		t.Fatal(err)
	}
	m, err := ReadManifest(t.Context(), s, "")
	if err != nil {
		t.Fatal(err)
	}
	r, _, err := f.take(&pruningStore{s, m.Partitions[0].Log[0].Name})
	if err != nil || r.Attempts != 2 {
		t.Fatalf("%+v, %v", r, err)
	}
	if err := restorable(t.Context(), s, r.Backup, f); err != nil {
		t.Error(err)
	}
}
