package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

const testCluster = "c0ffee"

// logFile stores a file of a log with an entry for each number in [first, last].
func logFile(t testing.TB, s Store, first, last uint64) *internalv1.BackupFile {
	t.Helper()
	w, err := newFileWriter(newInventory(s, ReuseVerified, nil), fileName{timeline: testCluster, partition: 0, kind: kindLog, first: first})
	if err != nil {
		t.Fatal(err)
	}
	defer w.close()
	for lsn := first; lsn <= last; lsn++ {
		if err := w.add(t.Context(), entryRecord(t, lsn), lsn, &internalv1.LogTerm{Epoch: 2, Boot: 77}, false); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	return w.files[0]
}

func entryRecord(t testing.TB, lsn uint64) []byte {
	raw, err := proto.Marshal(&internalv1.LogEntry{Header: fmt.Append(nil, lsn), Payload: bytes.Repeat([]byte{byte(lsn)}, 50)})
	if err != nil {
		t.Fatal(err)
	}
	return append(binary.AppendUvarint(nil, uint64(len(raw))), raw...)
}

// manifest stores one of a partition whose log has these files.
func manifest(t testing.TB, s Store, at time.Time, files ...*internalv1.BackupFile) *internalv1.BackupManifest {
	t.Helper()
	m := &internalv1.BackupManifest{
		ClusterId: testCluster, Tick: uint64(at.UnixMicro()), BegunUs: at.UnixMicro(), FinishedUs: at.UnixMicro(),
		Partitions: []*internalv1.BackupPartition{{First: 1, End: files[len(files)-1].Last, Log: files}},
	}
	if err := WriteManifest(t.Context(), s, m); err != nil {
		t.Fatal(err)
	}
	return m
}

func entriesOf(t testing.TB, s Store, files []*internalv1.BackupFile) (out []string) {
	t.Helper()
	for _, f := range files {
		if err := Entries(t.Context(), s, f, func(e *internalv1.LogEntry) error { out = append(out, string(e.Header)); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

func openFolder(t testing.TB) (Store, string) {
	dir := filepath.Join(t.TempDir(), "archive")
	s, err := objstore.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s, dir
}

// TestManyIncrements: the hundredth backup has few files, however small they were.
func TestManyIncrements(t *testing.T) {
	s, _ := openFolder(t)
	var files []*internalv1.BackupFile
	var want []string
	for i := range uint64(200) {
		files = append(files, logFile(t, s, i+1, i+1))
		want = append(want, fmt.Sprint(i+1))
		var err error
		if files, _, err = merge(t.Context(), newInventory(s, ReuseVerified, nil), files); err != nil {
			t.Fatal(err)
		}
		if len(files) >= mergeFrom {
			t.Fatalf("%d files after %d increments", len(files), i+1)
		}
	}
	m := manifest(t, s, time.Now(), files...)
	if got := entriesOf(t, s, m.Partitions[0].Log); !slices.Equal(got, want) {
		t.Fatalf("%v", got)
	}
}

// TestDamage finds what is wrong with an archive, and names it.
func TestDamage(t *testing.T) {
	for _, tt := range []struct {
		name string
		harm func(content []byte) []byte // nil: the file goes
		kind fault.Kind
	}{
		{"flipped", func(c []byte) []byte { c[len(c)/2] ^= 4; return c }, fault.Corrupted},
		{"short", func(c []byte) []byte { return c[:len(c)-1] }, fault.Corrupted},
		{"long", func(c []byte) []byte { return append(c, 0) }, fault.Corrupted},
		{"empty", func(c []byte) []byte { return c[:0] }, fault.Corrupted},
		{"missing", nil, fault.Corrupted},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, what := range []string{"backups", "files"} {
				s, dir := openFolder(t)
				m := manifest(t, s, time.Now(), logFile(t, s, 1, 20))
				var harmed string
				if err := s.List(t.Context(), what, func(e objstore.Entry) error { harmed = filepath.Join(dir, e.Name); return nil }); err != nil {
					t.Fatal(err)
				}
				content, err := os.ReadFile(harmed)
				if err != nil {
					t.Fatal(err)
				}
				if tt.harm == nil {
					err = os.Remove(harmed)
				} else {
					err = os.WriteFile(harmed, tt.harm(content), 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
				read, err := ReadManifest(t.Context(), s, m.Id)
				if what == "files" {
					if err != nil {
						t.Fatal(err)
					}
					err = Records(t.Context(), s, read.Partitions[0].Log[0], func([]byte) error { return errors.New("a record of a damaged file") })
				}
				kind := tt.kind
				if tt.harm == nil && what == "backups" {
					kind = fault.NotFound
				}
				if fault.KindOf(err) != kind || tt.harm != nil && !strings.Contains(err.Error(), filepath.Base(harmed)) {
					t.Errorf("%s: %v", what, err)
				}
			}
		})
	}
}

func TestForeignManifests(t *testing.T) {
	s, dir := openFolder(t)
	f := logFile(t, s, 1, 3)
	m := manifest(t, s, time.Now(), f)
	path := filepath.Join(dir, manifestName(m.Id))
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		content []byte
		kind    fault.Kind
	}{
		"a newer version":  {append([]byte("millrace backup 2\n"), good[len(manifestLine):]...), fault.Unsupported},
		"something else":   {[]byte("hello\n"), fault.Corrupted},
		"nothing":          {nil, fault.Corrupted},
		"only its heading": {[]byte(manifestLine), fault.Corrupted},
	} {
		if err := os.WriteFile(path, tt.content, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadManifest(t.Context(), s, ""); fault.KindOf(err) != tt.kind {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := Prune(t.Context(), s, time.Now(), false); fault.KindOf(err) != tt.kind {
			t.Errorf("prune with %s: %v", name, err)
		}
	}
	// A manifest that leads out of the archive, or has a gap.
	for name, harm := range map[string]func(*internalv1.BackupManifest){
		"path": func(m *internalv1.BackupManifest) { m.Partitions[0].Log[0].Name = "files/../../../etc/passwd" },
		"gap":  func(m *internalv1.BackupManifest) { m.Partitions[0].End++ },
		"id":   func(m *internalv1.BackupManifest) { m.Id = "20200101T000000Z" },
	} {
		bad := proto.CloneOf(m)
		harm(bad)
		content, err := encodeManifest(bad)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadManifest(t.Context(), s, m.Id); fault.KindOf(err) != fault.Corrupted {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestNewest: what a restore takes when nobody says which.
func TestNewest(t *testing.T) {
	day := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		name string
		made []string // cluster, and the day by the clock of whose machine made it
		want int      // index; -1: somebody has to say
	}{
		{"one cluster", []string{"prod 1", "prod 2", "prod 3"}, 2},
		{"a clock that was years ahead", []string{"prod 1", "prod 2000", "prod 2"}, 2},
		{"a restored cluster in the old one's place", []string{"old 1", "old 2", "new 3", "new 4"}, 3},
		{"two that live", []string{"prod 1", "test 2", "prod 3"}, -1},
	} {
		s, _ := openFolder(t)
		f := logFile(t, s, 1, 1)
		var ids []string
		for _, made := range tt.made {
			cluster, at := "", 0
			if _, err := fmt.Sscan(made, &cluster, &at); err != nil {
				t.Fatal(err)
			}
			m := &internalv1.BackupManifest{ClusterId: cluster, FinishedUs: day.AddDate(0, 0, at).UnixMicro(), Partitions: []*internalv1.BackupPartition{{First: 1, End: 1, Log: []*internalv1.BackupFile{f}}}}
			if err := WriteManifest(t.Context(), s, m); err != nil {
				t.Fatal(err)
			}
			ids = append(ids, m.Id)
		}
		got, err := Newest(t.Context(), s)
		if tt.want >= 0 && (err != nil || got != ids[tt.want]) {
			t.Errorf("%s: %q of %v, %v", tt.name, got, ids, err)
		}
		if tt.want < 0 && (fault.KindOf(err) != fault.Invalid || !strings.Contains(err.Error(), ids[1]+" or "+ids[2])) {
			t.Errorf("%s: %q, %v", tt.name, got, err)
		}
	}
}

func TestPrune(t *testing.T) {
	s, dir := openFolder(t)
	now := time.Now()
	shared, old, young := logFile(t, s, 1, 5), logFile(t, s, 6, 9), logFile(t, s, 6, 12)
	left := logFile(t, s, 13, 14) // of a backup that was interrupted
	first := manifest(t, s, now.Add(-72*time.Hour), shared, old)
	second := manifest(t, s, now.Add(-48*time.Hour), shared, young)
	for _, dry := range []bool{true, false} {
		got, err := Prune(t.Context(), s, now.Add(-time.Hour), dry)
		if err != nil || !slices.Equal(got.Removed, []string{first.Id}) || !slices.Equal(got.Kept, []string{second.Id}) || got.Files != 1 || got.Bytes != old.Size {
			t.Fatalf("%+v, %v", got, err)
		}
	}
	files := []string{}
	if err := s.List(t.Context(), filesFolder, func(e objstore.Entry) error { files = append(files, e.Name); return nil }); err != nil {
		t.Fatal(err)
	}
	want := []string{shared.Name, young.Name, left.Name}
	slices.Sort(want)
	if !slices.Equal(files, want) {
		t.Errorf("left are %v", files)
	}
	half := filepath.Join(dir, filepath.Dir(left.Name), ".tmp-1") // of a command that was killed
	if err := os.WriteFile(half, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	long := now.Add(-48 * time.Hour)
	for _, path := range []string{filepath.Join(dir, left.Name), half} {
		if err := os.Chtimes(path, long, long); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := Prune(t.Context(), s, now.Add(-time.Hour), false); err != nil || got.Files != 2 {
		t.Errorf("%+v, %v", got, err)
	}
	if l, err := List(t.Context(), s); err != nil || len(l) != 1 || l[0].Bytes != shared.Size+young.Size {
		t.Errorf("%+v, %v", l, err)
	}
}

// TestPrivate: others on the machine can't read an archive.
func TestPrivate(t *testing.T) {
	s, dir := openFolder(t)
	manifest(t, s, time.Now(), logFile(t, s, 1, 1))
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestCreateOnce(t *testing.T) {
	s, _ := openFolder(t)
	testCreateOnce(t, s)
}

// testCreateOnce writes one file twice.
func testCreateOnce(t *testing.T, s Store) {
	t.Helper()
	if err := s.Create(t.Context(), "backups/x", []byte("1")); err != nil {
		t.Fatal(err)
	}
	if err := s.Create(t.Context(), "backups/x", []byte("2")); !errors.Is(err, objstore.ErrExists) {
		t.Errorf("a second one: %v", err)
	}
	if _, err := s.Open(t.Context(), "backups/y"); !errors.Is(err, objstore.ErrMissing) {
		t.Errorf("one that isn't there: %v", err)
	}
	if err := s.Delete(t.Context(), "backups/y"); err != nil {
		t.Error(err)
	}
	// Two backups that end within a second have two names.
	now := time.Now()
	f := logFile(t, s, 1, 2)
	if a, b := manifest(t, s, now, f), manifest(t, s, now, f); a.Id == b.Id {
		t.Errorf("two backups are called %s", a.Id)
	}
	if got, err := IDs(context.Background(), s); err != nil || len(got) != 2 {
		t.Errorf("%v, %v", got, err)
	}
}

func TestOpen(t *testing.T) {
	for url, want := range map[string]string{
		"":                                  "no archive is specified",
		"ftp://host/x":                      "ftp is not supported",
		"file://backup":                     "three slashes",
		"s3:///folder":                      "is not of the form s3://BUCKET/FOLDER",
		"s3://AKIA:hush@bucket/x":           "do not put access keys in the URL",
		"s3://bucket/x?secret=hush":         "unknown parameter secret",
		"s3://bucket/x?endpoint=http://a/b": "the form http://host:port",
	} {
		_, err := objstore.Open(url)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v", url, err)
		}
	}
	s, err := objstore.Open("s3://bucket/a/b/?endpoint=http://127.0.0.1:1&region=x")
	if err != nil || s.URL("backups/x") != "s3://bucket/a/b/backups/x" {
		t.Errorf("%v, %v", s, err)
	}
}

func FuzzManifest(f *testing.F) {
	good, err := encodeManifest(&internalv1.BackupManifest{Id: "x", Partitions: []*internalv1.BackupPartition{{First: 1}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add([]byte(manifestLine))
	f.Fuzz(func(t *testing.T, content []byte) {
		m, err := decodeManifest(content)
		if kind := fault.KindOf(err); err != nil && kind != fault.Corrupted && kind != fault.Unsupported || err == nil && m == nil {
			t.Errorf("%v", err)
		}
	})
}

func FuzzRecords(f *testing.F) {
	f.Add(compress(entryRecord(f, 3)))
	f.Add([]byte("x"))
	f.Fuzz(func(t *testing.T, content []byte) {
		err := decodeRecords(content, func([]byte) error { return nil })
		if err != nil && fault.KindOf(err) != fault.Corrupted {
			t.Errorf("%v", err)
		}
	})
}

func FuzzName(f *testing.F) {
	f.Add("files/c0ffee/0007/facts-" + strings.Repeat("ab", 32))
	f.Add("files/c0ffee/0007/log-00000000000000000001-00000000000000000002-1.2-" + strings.Repeat("ab", 32))
	f.Fuzz(func(t *testing.T, name string) {
		if n, ok := parseName(name); ok && (n.String() != name || !fs.ValidPath(name)) {
			t.Errorf("%q", name)
		}
	})
}
