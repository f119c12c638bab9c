package files

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// doneFiles remembers which files were read, because new files need not sort last. It stores a 64-bit hash of each name and a 32-bit hash of its version,
// spread over many splits because a position must be short. Entries of deleted files are reused when space is needed.
type doneFiles struct {
	splits [][]*doneFile
	byName map[uint64]*doneFile
	gone   int // entries whose files the last complete listing lacked
}

type doneFile struct {
	name    uint64
	version uint32 // 0 if an earlier release read the file
	split   int
	seen    bool // by the current listing
	absent  bool // from a complete listing, and not seen unchanged since
}

const (
	doneSplit = "done/%d"
	// versionedMark begins a position whose entries have versions. Earlier releases wrote up to 260 entries without them.
	versionedMark = "."
	perSplit      = 180
	// mostDone bounds the entries. It corresponds to 17 MB of positions.
	mostDone = 1 << 20
	// maxSplits leaves room for the splits of an earlier release.
	maxSplits = 2 * mostDone / perSplit
)

// fileState is what doneFiles knows about a listed file.
type fileState int

const (
	fileNew fileState = iota
	fileRead
	fileChanged // it was read, but has other contents now
)

func digestOf(name string) uint64 { return xxhash.Sum64String(name) }

func versionOf(e objstore.Entry) uint32 { return max(1, uint32(xxhash.Sum64String(e.Version))) }

func (d *doneFiles) load(from connect.Positions) error {
	d.splits, d.byName = nil, map[uint64]*doneFile{}
	for split, text := range from {
		number := 0
		if _, err := fmt.Sscanf(split, doneSplit, &number); err != nil || number < 0 || number >= maxSplits {
			continue
		}
		for len(d.splits) <= number {
			d.splits = append(d.splits, nil)
		}
		text, versioned := strings.CutPrefix(text, versionedMark)
		width := base64.RawURLEncoding.EncodedLen(8)
		if versioned {
			width = base64.RawURLEncoding.EncodedLen(12)
		}
		for ; len(text) >= width; text = text[width:] {
			var b [12]byte
			if _, err := base64.RawURLEncoding.Decode(b[:], []byte(text[:width])); err != nil {
				return fault.Wrap(fault.Corrupted, err, "the position of %s is malformed", split)
			}
			f := &doneFile{name: binary.BigEndian.Uint64(b[:]), version: binary.BigEndian.Uint32(b[8:]), split: number}
			d.splits[number], d.byName[f.name] = append(d.splits[number], f), f
		}
	}
	return nil
}

// beginListing precedes the calls of see for all files.
func (d *doneFiles) beginListing() {
	for _, f := range d.byName {
		f.seen = false
	}
}

// endListing follows them.
func (d *doneFiles) endListing() {
	d.gone = 0
	for _, f := range d.byName {
		if !f.seen {
			f.absent = true
			d.gone++
		}
	}
}

// see notes that a file exists, and returns its state.
func (d *doneFiles) see(e objstore.Entry) fileState {
	f := d.byName[digestOf(e.Name)]
	if f == nil {
		return fileNew
	}
	switch f.seen = true; {
	case f.version == versionOf(e) || f.version == 0 && !f.absent:
		f.absent = false
		return fileRead
	case f.absent && f.version != 0: // another file has taken the name of a deleted one
		return fileNew
	}
	return fileChanged
}

// has reports whether the file of a place was read to its end.
func (d *doneFiles) has(p place) bool {
	f := d.byName[digestOf(p.Name)]
	return f != nil && f.version == p.Version
}

func (d *doneFiles) full() bool { return len(d.byName)-d.gone >= mostDone }

// add records that a file was read.
func (d *doneFiles) add(e objstore.Entry, to connect.Intake) {
	f := d.byName[digestOf(e.Name)]
	if f == nil {
		f = &doneFile{name: digestOf(e.Name), split: d.room()}
		d.splits[f.split], d.byName[f.name] = append(d.splits[f.split], f), f
	}
	f.version, f.seen, f.absent = versionOf(e), true, false
	text, width := []byte(versionedMark), 12
	if len(d.splits[f.split]) > perSplit { // only an earlier release's split is this long, and versions would not fit
		text, width = nil, 8
	}
	for _, f := range d.splits[f.split] {
		text = base64.RawURLEncoding.AppendEncode(text, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, f.name), f.version)[:width])
	}
	to.Reached(fmt.Sprintf(doneSplit, f.split), string(text))
}

// room returns a split with space for an entry. No entry moves between splits, because they may be committed separately.
func (d *doneFiles) room() int {
	for i, split := range slices.Backward(d.splits) {
		if len(split) < perSplit {
			return i
		}
	}
	for i := 0; i < len(d.splits) && d.gone > 0; i++ {
		remaining := slices.DeleteFunc(slices.Clone(d.splits[i]), func(f *doneFile) bool { return !f.seen })
		if len(remaining) >= perSplit {
			continue
		}
		for _, f := range d.splits[i] {
			if !f.seen {
				delete(d.byName, f.name)
				d.gone--
			}
		}
		d.splits[i] = remaining
		return i
	}
	d.splits = append(d.splits, nil)
	return len(d.splits) - 1
}
