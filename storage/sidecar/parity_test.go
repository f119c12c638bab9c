package sidecar

import (
	"bytes"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
)

// healthyDisk is the Disk of an open store that never fails.
type healthyDisk struct{}

func (healthyDisk) Failed() error                        { return nil }
func (healthyDisk) Change(write func() error) error      { return write() }
func (healthyDisk) Opened() bool                         { return true }
func (healthyDisk) Release(fs vfs.FS, name string) error { return fs.Remove(name) }

func TestParityOfALargeFile(t *testing.T) {
	want := make([]byte, 3*narrowParity+1234)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for name, c := range map[string]struct {
		spoil func([]byte) []byte
		lost  bool
	}{
		"zeroed run":              {spoil: func(b []byte) []byte { clear(b[5*pageBytes:][:narrowParity]); return b }},
		"truncated":               {spoil: func(b []byte) []byte { return b[:len(b)-narrowParity+pageBytes] }},
		"two pages of one stripe": {spoil: func(b []byte) []byte { b[7]++; b[narrowParity+9]++; return b }, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			r := New(fs, healthyDisk{}, Config{Kind: "log", Log: true})
			if err := diskio.WriteFile(r, "1.blob", bytes.Clone(want)); err != nil {
				t.Fatal(err)
			}
			if err := diskio.WriteFile(fs, "1.blob", c.spoil(bytes.Clone(want))); err != nil {
				t.Fatal(err)
			}
			f, err := r.Open("1.blob")
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			got := make([]byte, len(want)-3)
			if _, err = f.ReadAt(got, 3); c.lost {
				if fault.KindOf(err) != fault.Corrupted || !fault.HasReason(err, diskio.ReasonCorrupted) {
					t.Errorf("expected Corrupted, got %v", err)
				}
			} else if stored, _ := diskio.ReadFile(fs, "1.blob", math.MaxInt64); !bytes.Equal(got, want[3:]) || !bytes.Equal(stored, want) {
				t.Errorf("the file was not repaired: %v", err)
			}
		})
	}
}
