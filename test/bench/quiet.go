package main

import (
	"fmt"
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

// watchSteal returns what tells how much of the processors' time a virtual machine's host has kept from it since this call, in percent; 0 where that isn't
// known. From a few percent on, the tail of a latency is the host's.
func watchSteal() func() float64 {
	read := func() (steal, all float64) {
		text, _ := os.ReadFile("/proc/stat")
		var t [8]float64 // see proc_stat(5)
		_, _ = fmt.Sscan(string(text), new(string), &t[0], &t[1], &t[2], &t[3], &t[4], &t[5], &t[6], &t[7])
		for _, ticks := range t {
			all += ticks
		}
		return t[7], all
	}
	steal0, all0 := read()
	return func() float64 {
		steal, all := read()
		return 100 * (steal - steal0) / max(1, all-all0)
	}
}
