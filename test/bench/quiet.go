package main

import (
	"os"
	"path/filepath"
	"slices"
	"time"
)

// The disk is at rest when none of so many fsyncs in a row has taken much longer than they usually do.
const (
	restSyncs  = 200
	restEvery  = 20 * time.Millisecond
	restWithin = 2 * time.Minute
)

// awaitDisk waits until the disk is at rest. What was removed before, by an earlier run too, is freed for a minute, and whoever syncs waits for that.
func (b *bench) awaitDisk() error {
	if b.quick {
		return nil
	}
	f, err := os.Create(filepath.Join(b.dir, "rest"))
	if err != nil {
		return err
	}
	defer f.Close()
	var took []time.Duration
	for until := time.Now().Add(restWithin); time.Now().Before(until); time.Sleep(restEvery) {
		began := time.Now()
		if _, err := f.WriteAt(make([]byte, 4096), 0); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		if took = append(took, time.Since(began)); len(took) < restSyncs {
			continue
		}
		last := slices.Sorted(slices.Values(took[len(took)-restSyncs:]))
		if last[restSyncs-1] <= max(10*time.Millisecond, 5*last[restSyncs/2]) {
			return nil
		}
	}
	return nil // it is never at rest; then the figures say so too
}
