package storage

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
)

// laterSync is about the value files of a state store. That has no write-ahead log, so its values needn't be on the disk when their batch is committed: only
// before a table that refers to them is part of the store. They are written as they come, and synced before the next table that a flush has made.
type laterSync struct {
	on     bool
	begin  func() error // called once, before the first file is made; nil: it was
	begins sync.Mutex
	seal   atomic.Uint64 // see values.go; 0: there is no value file, and none was

	turn  sync.Mutex   // held during a sync: who comes second needs what the first is syncing, too
	files []*valueFile // with values that aren't on the disk for certain; values.mu guards them
	made  atomic.Bool  // files that a crash may take out of their folder
	dear  atomic.Bool  // the file system can't be told to write without waiting until it has

	behind  atomic.Int64  // bytes that the disk wasn't told to write, or hasn't yet
	most    int64         // of them, beyond which who writes waits
	pushing chan struct{} // who tells it
	pushes  sync.WaitGroup

	written int64         // bytes since much was told; values.mu guards it
	much    chan struct{} // see reclaimer
}

// muchFiles is how many value files are filled before those are looked for that can go. Output deltas go after a minute at the latest, and may come at the speed of
// the disk.
const muchFiles = 4

// began returns when the store may have value files.
func (l *laterSync) began() error {
	l.begins.Lock()
	defer l.begins.Unlock()
	if l.begin == nil {
		return nil
	}
	err := l.begin()
	l.begin = nil
	return err
}

// sealKey is that of the store's seal: see values.go.
var sealKey = MetaKey("seal")

// readSeal finds the store's seal.
func (l *laterSync) readSeal(db *pebble.DB) error {
	stored, closer, err := db.Get(sealKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	defer closer.Close()
	if len(stored) != 8 {
		return fault.New(fault.Corrupted, "the store's sync marker has an invalid length of %d bytes", len(stored)).WithReason(ReasonCorrupted)
	}
	l.seal.Store(binary.LittleEndian.Uint64(stored))
	return nil
}

// makeSeal gives the store its seal, if it has none. After a crash the store is what it was after some commit: so it has the seal if it has anything that was committed later.
func (s *Store) makeSeal() error {
	if s.values.later.seal.Load() != 0 {
		return nil
	}
	seal := rand.Uint64() | 1
	if err := s.db.Set(sealKey, binary.LittleEndian.AppendUint64(nil, seal), pebble.NoSync); err != nil {
		return err
	}
	s.values.later.seal.Store(seal)
	return nil
}

const (
	// writebackBytes is after how much of a file the disk begins to write, so that a sync finds little to do.
	writebackBytes = 8 << 20
	// writebacks is how many files it is told of at once.
	writebacks = 2
	// behindTables is how far the disk may be behind, in tables in memory.
	behindTables = 8
)

// writePiece writes a part of a value to its file.
func (s *Store) writePiece(f *valueFile, p []byte, offset int64) error {
	for t := &s.disk.throttle; len(p) > throttledBytes && t.currentPart() < 1; t.rest(false) {
		if err := s.writePiece(f, p[:throttledBytes], offset); err != nil {
			return err
		}
		p, offset = p[throttledBytes:], offset+throttledBytes
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	v := s.values
	err := s.disk.failed()
	if err == nil && f.w == nil {
		err = v.create(f)
	}
	if err == nil {
		err = v.d.do(func() error { _, err := f.w.WriteAt(p, offset); return err })
	}
	if err == nil && !v.later.dear.Load() {
		v.later.behind.Add(int64(len(p)))
		err = v.push(f, offset+int64(len(p)))
	}
	if err != nil {
		return s.Healthy() // the disk is frozen
	}
	return nil
}

// push has the disk write what a file has up to an offset, once that is enough. It waits for what the disk was told of the file before: so that is done aside, and a slow
// disk slows those who write only once it is far behind.
func (v *values) push(f *valueFile, end int64) error {
	more, l := end-f.pushed, &v.later
	if more < throttledBytes || more < writebackBytes && v.d.throttle.currentPart() >= 1 {
		return nil
	}
	wait := l.behind.Load() > l.most
	if wait {
		l.pushing <- struct{}{}
	} else {
		select {
		case l.pushing <- struct{}{}:
		default:
			return nil // with the next piece
		}
	}
	f.pushed = end
	v.hold(f) // it stays open
	tell := func() error {
		defer func() { <-l.pushing }()
		defer v.settle([]largeWrite{{file: f}})
		defer l.behind.Add(-more)
		return v.d.do(func() error {
			waited, err := f.w.SyncTo(end)
			l.dear.Store(waited)
			return err
		})
	}
	if wait {
		return tell()
	}
	l.pushes.Go(func() { _ = tell() }) // after an error the disk is frozen
	return nil
}

// wrote notes that a file has a value of so many bytes that isn't on the disk for certain.
func (v *values) wrote(f *valueFile, bytes int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !f.unsynced {
		f.unsynced = true
		v.later.files = append(v.later.files, f)
	}
	if v.later.written += int64(bytes); v.later.written < muchFiles*v.size {
		return
	}
	v.later.written = 0
	select {
	case v.later.much <- struct{}{}:
	default:
	}
}

// syncLate puts on the disk what was written to the value files of a state store before the call.
func (v *values) syncLate() (err error) {
	v.later.turn.Lock()
	defer v.later.turn.Unlock()
	v.mu.Lock()
	files := v.later.files
	v.later.files = nil
	for _, f := range files {
		f.unsynced, f.syncing = false, true
	}
	v.mu.Unlock()
	for _, f := range files {
		if err == nil {
			err = v.d.do(func() error { return f.w.SyncData() })
		}
	}
	if err == nil && v.later.made.Swap(false) {
		err = v.d.do(func() error { return diskio.SyncDir(v.d.fs, v.d.dir) })
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range files {
		f.syncing = false
		v.complete(f)
	}
	return err
}
