package storage

import (
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

// damaged makes a log store with some values in blob files, closes it, removes its sidecars and passes its directory to spoil.
func damaged(t *testing.T, spoil func(fs *vfs.MemFS, dir string, names []string)) (*Store, error) {
	t.Helper()
	return damagedBy(t, OpenLog, spoil)
}

// damagedBy is damaged for a store of either kind.
func damagedBy(t *testing.T, open func(string, Options) (*Store, error), spoil func(fs *vfs.MemFS, dir string, names []string)) (*Store, error) {
	t.Helper()
	fs := vfs.NewMem()
	o := DefaultOptions()
	o.FS, o.ReserveBytes, o.CacheBytes, o.MemTableBytes = fs, 0, 1<<20, 1<<18
	s, err := open("/db", o)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		b := s.NewBatch()
		b.Set([]byte{'k', byte(i)}, []byte(strings.Repeat("v", 10_000)))
		if err := s.Commit(b, true); err != nil {
			t.Fatal(err)
		}
		b.Close()
		if i == 50 {
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	dropSidecars(t, fs, "/db")
	names, err := fs.List("/db")
	if err != nil {
		t.Fatal(err)
	}
	spoil(fs, "/db", names)
	return open("/db", o)
}

func rewrite(t *testing.T, fs *vfs.MemFS, name string, change func([]byte) []byte) {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	out, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := out.Write(change(b)); err != nil {
		t.Fatal(err)
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedBlobFile reads from blob files whose end, or whose middle, is damaged: an error, for whoever needs
// those values.
func TestDamagedBlobFile(t *testing.T) {
	for name, change := range map[string]func([]byte) []byte{
		"end":     func(b []byte) []byte { b[len(b)-5] ^= 1; return b },
		"cut off": func(b []byte) []byte { return b[:len(b)/2] },
		"empty":   func([]byte) []byte { return nil },
		"middle":  func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
	} {
		t.Run(name, func(t *testing.T) {
			blobs := 0
			s, err := damaged(t, func(fs *vfs.MemFS, dir string, names []string) {
				for _, n := range names {
					if pebblefile.IsBlob(n) {
						blobs++
						rewrite(t, fs, dir+"/"+n, change)
					}
				}
			})
			if blobs == 0 {
				t.Fatal("no blob files")
			}
			if err == nil {
				defer s.Close()
				var it *Iter
				if it, err = s.Iter(nil, nil); err != nil {
					t.Fatal(err)
				}
				for ok := it.First(); ok && it.Error() == nil; ok = it.Next() {
					it.Value()
				}
				err = it.Error()
				it.Close()
				if err := s.Healthy(); err != nil {
					t.Errorf("damaged values stop the whole store: %v", err)
				}
			}
			if fault.KindOf(err) != fault.Corrupted {
				t.Errorf("reading or opening: %v", err)
			}
		})
	}
}

// TestDamagedValue checks that every kind of read reports a value in a damaged blob file, and that the store stays healthy.
func TestDamagedValue(t *testing.T) {
	key := []byte{'k', 0} // its value lies in the first block of a file
	reads := map[string]func(s *Store) error{
		"get": func(s *Store) error {
			_, c, err := s.Get(key)
			if err == nil {
				err = c.Close()
			}
			return err
		},
		"finder": func(s *Store) error {
			f, err := s.Finder(nil, nil)
			if err != nil {
				return err
			}
			defer f.Close()
			_, _, err = f.Find(key)
			return err
		},
		"iterator": func(s *Store) error {
			it, err := s.Iter(nil, nil)
			if err != nil {
				return err
			}
			for ok := it.First(); ok; ok = it.Next() {
				it.Value()
			}
			if it.First() {
				t.Error("an iterator goes on after an error")
			}
			return it.Close()
		},
	}
	for _, kind := range openers {
		for name, read := range reads {
			t.Run(kind.kind+"/"+name, func(t *testing.T) {
				s, err := damagedBy(t, kind.open, func(fs *vfs.MemFS, dir string, names []string) {
					for _, n := range names {
						if pebblefile.IsBlob(n) {
							rewrite(t, fs, dir+"/"+n, func(b []byte) []byte { b[0] ^= 1; return b })
						}
					}
				})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				if err := read(s); fault.KindOf(err) != fault.Corrupted {
					t.Errorf("reading: %v", err)
				}
				if s.Healthy() != nil {
					t.Errorf("the store's health: %v", s.Healthy())
				}
			})
		}
	}
}

// TestLostBlobFile checks that the error is none of those on which Pebble panics.
func TestLostBlobFile(t *testing.T) {
	whole, err := damaged(t, func(*vfs.MemFS, string, []string) {})
	if err != nil {
		t.Fatal(err)
	}
	defer whole.Close()
	if _, err := whole.disk.Open("/db/000000.blob"); fault.KindOf(err) != fault.Corrupted || pebble.IsCorruptionError(err) || oserror.IsNotExist(err) {
		t.Errorf("a blob file that isn't there: %v", err)
	}
}

// TestLostManifest: without the list of its tables a store is damaged, and not only on a disk that is to be looked at.
func TestLostManifest(t *testing.T) {
	lost := 0
	s, err := damaged(t, func(fs *vfs.MemFS, dir string, names []string) {
		for _, n := range names {
			if pebblefile.IsManifest(n) {
				lost++
				if err := fs.Remove(dir + "/" + n); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
	if err == nil {
		s.Close()
	}
	if lost == 0 || fault.KindOf(err) != fault.Corrupted || !strings.Contains(err.Error(), "list of the store's tables") {
		t.Errorf("without %d manifests: %v", lost, err)
	}
}

// TestMissingJournal: a write-ahead log that is gone, or shorter than when the store was closed, isn't taken for one that
// never was.
func TestMissingJournal(t *testing.T) {
	for name, spoil := range map[string]func(t *testing.T, fs *vfs.MemFS, path string){
		"removed": func(t *testing.T, fs *vfs.MemFS, path string) {
			if err := fs.Remove(path); err != nil {
				t.Fatal(err)
			}
		},
		"cut off": func(t *testing.T, fs *vfs.MemFS, path string) {
			rewrite(t, fs, path, func(b []byte) []byte { return b[:5] })
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := damaged(t, func(fs *vfs.MemFS, dir string, names []string) {
				for _, n := range names {
					if pebblefile.IsWAL(n) {
						spoil(t, fs, dir+"/"+n)
					}
				}
			})
			if err == nil {
				s.Close()
			}
			if fault.KindOf(err) != fault.Corrupted || !strings.Contains(err.Error(), "write-ahead log") {
				t.Errorf("opened: %v", err)
			}
		})
	}
}

// TestJournalsComeAndGo: the list follows the files as they are made and removed.
func TestJournalsComeAndGo(t *testing.T) {
	s, err := damaged(t, func(*vfs.MemFS, string, []string) {})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	names, err := s.disk.fs.List("/db")
	if err != nil {
		t.Fatal(err)
	}
	there := 0
	for _, n := range names {
		if pebblefile.IsWAL(n) {
			there++
		}
	}
	list, err := diskio.ReadFile(s.disk.fs, "/db/"+sidecar.WALsFile, 1<<20)
	noError(t, err)
	listed := strings.Count(string(list), "\n") - 1 // the first line is the checksum
	if there == 0 || listed > there || listed == 0 {
		t.Errorf("%d journals are there, %d listed", there, listed)
	}
}

// TestDamagedManifest flips a bit anywhere in the list of the store's tables: the store has all that it had, or isn't opened.
func TestDamagedManifest(t *testing.T) {
	refused := 0
	for at := 3; at < 100; at += 5 { // of a hundred
		s, err := damaged(t, func(fs *vfs.MemFS, dir string, names []string) {
			for _, n := range names {
				if pebblefile.IsManifest(n) {
					rewrite(t, fs, dir+"/"+n, func(b []byte) []byte { b[len(b)*at/100] ^= 4; return b })
				}
			}
		})
		if err != nil {
			if refused++; fault.KindOf(err) != fault.Corrupted {
				t.Errorf("at %d %%: %v", at, err)
			}
			continue
		}
		for i := range 100 {
			if _, c, err := s.Get([]byte{'k', byte(i)}); err != nil {
				t.Fatalf("at %d %%: the store was opened without value %d: %v", at, i, err)
			} else if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if refused == 0 {
		t.Error("no damage was found")
	}
}
