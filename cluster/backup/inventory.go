package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// Reuse selects which files of the archive a backup may reuse.
type Reuse int

const (
	// ReuseVerified reads each file and compares its SHA-256 before reusing it.
	ReuseVerified Reuse = iota
	// ReuseTrusted does not read a file if the cluster's previous backup lists it with its current size and no damage is recorded for it.
	ReuseTrusted
	// ReuseNone reads everything from the cluster and writes every file.
	ReuseNone
)

// inventory decides which files of the archive a backup reuses. It lasts for all attempts of one backup, and is safe for concurrent use.
type inventory struct {
	store Store
	reuse Reuse
	note  func(error)

	mu      sync.Mutex
	sizes   map[string]int64 // of the archive's files, by name
	good    map[string]bool  // verified, trusted, or written by this backup
	damaged map[string]bool
	trusted bool     // trustPrevious has run
	written []string // the names of the files that this backup has stored, other than segments
}

func newInventory(s Store, reuse Reuse, note func(error)) *inventory {
	return &inventory{store: s, reuse: reuse, note: note, sizes: map[string]int64{}, good: map[string]bool{}, damaged: map[string]bool{}}
}

// scan lists the archive, and returns the log files that may be reusable, by partition. It must not run concurrently with other methods.
func (v *inventory) scan(ctx context.Context) (logs map[uint32][]fileName, err error) {
	if v.damaged, err = KnownDamage(ctx, v.store); err != nil {
		return nil, err
	}
	clear(v.sizes)
	logs = map[uint32][]fileName{}
	err = v.store.List(ctx, filesFolder, func(e objstore.Entry) error {
		n, ok := parseName(e.Name)
		if !ok || v.reuse == ReuseNone && !v.good[e.Name] {
			return nil
		}
		v.sizes[e.Name] = e.Size
		if n.kind == kindLog {
			logs[n.partition] = append(logs[n.partition], n)
		}
		return nil
	})
	return logs, err
}

// adopt is scan without a listing: the archive is taken to have the files of a manifest, and no others.
func (v *inventory) adopt(ctx context.Context, m *internalv1.BackupManifest) (logs map[uint32][]fileName, err error) {
	if v.damaged, err = KnownDamage(ctx, v.store); err != nil {
		return nil, err
	}
	logs, v.trusted = map[uint32][]fileName{}, true
	for _, p := range m.Partitions {
		for _, f := range FilesOf(p) {
			if v.damaged[f.Name] {
				return nil, fault.Wrap(fault.Conflict, errFilesChanged, "%s is damaged", v.store.URL(f.Name))
			}
			v.sizes[f.Name], v.good[f.Name] = f.Size, true
			if n, ok := parseName(f.Name); ok && n.kind == kindLog {
				logs[p.Partition] = append(logs[p.Partition], n)
			}
		}
	}
	return logs, checkExists(ctx, v.store, m.Id)
}

// checkExists returns errFilesChanged if a backup has been removed, because its files may have been removed too.
func checkExists(ctx context.Context, s Store, id string) error {
	exists, err := Exists(ctx, s, id)
	if err == nil && !exists {
		return fault.Wrap(fault.Conflict, errFilesChanged, "%s is missing", s.URL(manifestName(id)))
	}
	return err
}

// trustPrevious implements ReuseTrusted. Without a readable previous manifest, all files are verified.
func (v *inventory) trustPrevious(ctx context.Context, cluster string) error {
	if v.reuse != ReuseTrusted || v.trusted {
		return nil
	}
	ids, err := IDs(ctx, v.store)
	if err != nil {
		return err
	}
	v.trusted = true
	for i := len(ids) - 1; i >= 0; i-- {
		if _, prefix, _ := parseID(ids[i]); prefix != cluster[:min(idCluster, len(cluster))] {
			continue
		}
		m, _ := readManifest(ctx, v.store, ids[i])
		for _, p := range m.GetPartitions() {
			for _, f := range FilesOf(p) {
				v.good[f.Name] = v.good[f.Name] || v.sizes[f.Name] == f.Size
			}
		}
		break
	}
	return nil
}

// reusable returns the manifest entry of a file, or nil if the file is absent or damaged.
func (v *inventory) reusable(ctx context.Context, n *fileName) (*internalv1.BackupFile, error) {
	name := n.String()
	v.mu.Lock()
	size, listed := v.sizes[name]
	good, damaged := v.good[name], v.damaged[name]
	v.mu.Unlock()
	if !listed || damaged {
		return nil, nil
	}
	if good {
		return n.file(size), nil
	}
	sum, read, err := hashFile(ctx, v.store, name)
	switch {
	case errors.Is(err, objstore.ErrMissing):
		return nil, nil
	case err != nil:
		return nil, fault.Wrap(fault.KindOf(err), err, "cannot verify %s (backup --full does not read it)", v.store.URL(name))
	case sum != n.sum || read != size:
		return nil, v.reject(ctx, name)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.good[name] = true
	return n.file(size), nil
}

func hashFile(ctx context.Context, s Store, name string) (sum [sha256.Size]byte, size int64, err error) {
	r, err := s.Open(ctx, name)
	if err != nil {
		return sum, 0, err
	}
	defer r.Close()
	h := sha256.New()
	if size, err = io.Copy(h, io.LimitReader(r, maxFile+1)); err != nil {
		return sum, 0, fault.Wrap(fault.Unavailable, err, "reading")
	}
	h.Sum(sum[:0])
	return sum, size, nil
}

// reject records that a file is damaged.
func (v *inventory) reject(ctx context.Context, name string) error {
	v.mu.Lock()
	v.damaged[name], v.good[name] = true, false
	v.note(fmt.Errorf("%s is damaged, so its contents are copied from the cluster again; millrace backup list shows which older backups need it", v.store.URL(name)))
	v.mu.Unlock()
	return RecordDamage(ctx, v.store, name, true)
}

// put stores a file unless the archive has an intact copy, and reports whether it wrote.
func (v *inventory) put(ctx context.Context, n *fileName, content []byte) (bool, error) {
	if f, err := v.reusable(ctx, n); err != nil || f != nil && f.Size == int64(len(content)) {
		return false, err
	}
	name := n.String()
	if err := v.store.Put(ctx, name, content); err != nil {
		return false, err
	}
	v.mu.Lock()
	v.written = append(v.written, name)
	v.mu.Unlock()
	return true, v.wrote(ctx, name, int64(len(content)))
}

// wrote records that a file is intact.
func (v *inventory) wrote(ctx context.Context, name string, size int64) error {
	v.mu.Lock()
	repaired := v.damaged[name]
	v.sizes[name], v.good[name], v.damaged[name] = size, true, false
	v.mu.Unlock()
	if repaired { // a name always has the same content, so older backups that need this file are repaired too
		return RecordDamage(ctx, v.store, name, false)
	}
	return nil
}
