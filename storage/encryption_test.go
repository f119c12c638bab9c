package storage

import (
	"cmp"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
)

func encrypted(t *testing.T, o opener) opener {
	master := &encryption.Master{Command: "echo " + strings.Repeat("ab", 32)}
	if err := master.Load(); err != nil {
		t.Fatal(err)
	}
	return opener{o.kind, func(dir string, options Options) (*Store, error) {
		options.Master = master
		return o.open(dir, options)
	}}
}

func TestCrashWhileEncrypting(t *testing.T) {
	for _, o := range openers {
		rng, mem, withKey := seeded(t), vfs.NewCrashableMem(), encrypted(t, o)
		var h history
		s := mustOpen(t, o, mem)
		h.run(t, rng, s, 150, func() bool { return false })
		mustClose(t, s)
		s = mustOpen(t, o, mem)
		want := contents(t, s, nil, nil)
		mustClose(t, s)

		var mu sync.Mutex
		crashes := []*vfs.MemFS{mem}
		mustClose(t, mustOpen(t, withKey, watch(mem, func(errorfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if rng.IntN(4) == 0 {
				crashes = append(crashes, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rand.New(rand.NewPCG(rng.Uint64(), 0))}))
			}
			return nil
		})))
		for i, fs := range crashes {
			s := mustOpen(t, withKey, fs)
			if contents(t, s, nil, nil) != want {
				t.Errorf("the %s store differs after crash %d", o.kind, i)
			}
			mustClose(t, s)
			if _, err := o.open("data", small(fs)); !fault.HasReason(err, encryption.ReasonWrongKey) {
				t.Fatalf("without a key: %v", err)
			}
		}
	}
}

func TestReusedFileHasAnotherKeyStream(t *testing.T) {
	fs := newEncryptedFS(vfs.Default, encryption.NewKey())
	t.Chdir(t.TempDir())
	keyStream := func(f vfs.File, err error) (stream [32]byte) {
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Write(stream[:])
		raw, at := unencrypted(f, 0)
		if _, other := raw.ReadAt(stream[:], at); cmp.Or(err, other, f.Close()) != nil {
			t.Fatal(err, other)
		}
		return stream
	}
	if keyStream(fs.Create("1.log", "")) == keyStream(fs.ReuseForWrite("1.log", "2.log", "")) {
		t.Error("the key stream was used twice")
	}
}
