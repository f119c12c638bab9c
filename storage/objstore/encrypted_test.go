package objstore

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
)

func TestEncrypted(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	plain, err := Open(t.TempDir())
	must(err)
	with := func(digits ...string) *Encrypted {
		m := &encryption.Master{}
		for _, d := range digits {
			m.Command += "echo " + strings.Repeat(d, 64) + ";"
		}
		must(m.Load())
		return &Encrypted{Store: plain, Master: m}
	}
	ctx, content, sizes := t.Context(), make([]byte, 3*chunkBytes), []int64{0, 1, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3 * chunkBytes}
	rand.Read(content)
	for _, size := range sizes {
		must(cmp.Or(plain.Put(ctx, fmt.Sprint("d/old", size), content[:size]), with("1").Create(ctx, fmt.Sprint("d/new", size), content[:size])))
	}
	check := func(s Store) {
		listed := 0
		must(s.List(ctx, "", func(f Entry) error {
			listed++
			if got, err := ReadAll(ctx, s, f.Name, f.Size); !bytes.Equal(got, content[:f.Size]) || f.Name[5:] != fmt.Sprint(f.Size) || !errors.Is(s.Create(ctx, f.Name, nil), ErrExists) {
				t.Errorf("%+v: %v", f, err)
			}
			for i, from := range sizes {
				for _, to := range sizes[i+1:] {
					got := make([]byte, to-from)
					if err := s.ReadAt(ctx, f.Name, got, from); to > f.Size && !errors.Is(err, ErrShort) || to <= f.Size && !bytes.Equal(got, content[from:to]) {
						t.Errorf("%s from %d to %d: %v", f.Name, from, to, err)
					}
				}
			}
			return nil
		}))
		if listed != 2*len(sizes) {
			t.Errorf("%d files are listed", listed)
		}
	}
	early := with("1")
	check(early)
	_, err = with("2", "1").EncryptAll(ctx, "d", 1<<20)
	must(err)
	check(with("2"))
	check(early) // a running node that does not have the new key yet

	refuses := func(s Store) {
		t.Helper()
		_, err := ReadAll(ctx, s, "d/old1", 1)
		for _, err := range []error{err, s.List(ctx, "d", func(Entry) error { return nil })} {
			if !fault.HasReason(err, encryption.ReasonWrongKey) {
				t.Errorf("got %v", err)
			}
		}
	}
	refuses(with())
	refuses(with("1"))
	must(plain.Delete(ctx, encryption.KeyFile))
	if refuses(with("2")); with("2").Put(ctx, "d/x", nil) == nil {
		t.Error("a lost data key was replaced by another one")
	}
}
