package upload

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

func newStore(t *testing.T) *Store {
	s := &Store{Dir: t.TempDir(), Room: func() int64 { return 1000 }}
	t.Cleanup(s.Close)
	return s
}

func add(t *testing.T, s *Store, role uint64, content string) *File {
	t.Helper()
	f, err := s.Add(access.Key{Role: role}, "a.csv", int64(len(content)), strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	f.Release()
	return f
}

func TestStoreRefusals(t *testing.T) {
	s := newStore(t)
	for name, c := range map[string]struct {
		size    int64
		content io.Reader
		want    fault.Kind
	}{
		"more than the disk has":  {1001, strings.NewReader("a"), fault.Exhausted},
		"more than was announced": {3, strings.NewReader("abcdef"), fault.TooLarge},
		"a broken connection":     {3, iotest.ErrReader(io.ErrUnexpectedEOF), fault.Invalid},
	} {
		if _, err := s.Add(access.Key{}, "a.csv", c.size, c.content); fault.KindOf(err) != c.want || len(s.files) > 0 {
			t.Errorf("%s: %v, and %d files are kept", name, err, len(s.files))
		}
	}
}

func TestStoreBounds(t *testing.T) {
	s := newStore(t)
	first := add(t, s, 1, "a")
	data := first.data
	for range maxFilesPerRole {
		add(t, s, 1, "a")
	}
	if _, err := s.Open(t.Context(), access.Key{Role: 1}, first.ID); fault.KindOf(err) != fault.NotFound {
		t.Errorf("a role's oldest file was not replaced: %v", err)
	}
	if _, err := data.ReadAt(make([]byte, 1), 0); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the replaced file is still open: %v", err)
	}
	var last *File
	for range MaxFiles - maxFilesPerRole {
		last = add(t, s, 2, "a")
	}
	if _, err := s.Add(access.Key{Role: 3}, "a.csv", 1, strings.NewReader("a")); fault.KindOf(err) != fault.Exhausted {
		t.Errorf("a file beyond the node's limit: %v", err)
	}
	if _, err := s.Open(t.Context(), access.Key{Role: 1}, last.ID); fault.KindOf(err) != fault.NotFound {
		t.Errorf("another role's file: %v", err)
	}
	if names, err := os.ReadDir(s.Dir); err != nil || len(names) > 0 {
		t.Errorf("a crash would leave %v behind: %v", names, err)
	}
}

func TestStoreExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		id := add(t, s, 0, "a").ID
		time.Sleep(KeptFor - time.Second)
		f, err := s.Open(t.Context(), access.Key{}, id)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*KeptFor)
		defer cancel()
		if _, err := s.Open(ctx, access.Key{}, id); fault.KindOf(err) != fault.Unavailable || f.data == nil {
			t.Fatalf("a file that is in use was opened again, or removed: %v", err)
		}
		f.Release()
		time.Sleep(KeptFor + time.Second)
		if _, err := s.Open(t.Context(), access.Key{}, id); fault.KindOf(err) != fault.NotFound {
			t.Errorf("the file has not expired: %v", err)
		}
	})
}
