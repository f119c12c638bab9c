package agent

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/encoding"
)

const (
	// scanEvery is how often files are looked for.
	scanEvery = time.Second
	// readEvery is how often files without news are looked at.
	readEvery = 200 * time.Millisecond
	// maxFiles bounds the files that an input follows at once: each is open.
	maxFiles = 1000
	// maxEmptied bounds the files that are remembered from before they were truncated: their copies may come to light later.
	maxEmptied = 100
	// timesLag is by how much the times of files may be behind the clock: they follow the kernel's ticks. A copy that rotation makes right after its original was
	// found would look older than that, and be left alone.
	timesLag = 10 * time.Millisecond
	// ignoredFor is how long a file is left alone that couldn't be followed. Its rights may change, and its id may become another file's.
	ignoredFor = time.Minute
)

// files follows files.
type files struct {
	FileInput
	agent    *Config
	queue    *queue
	log      *slog.Logger
	encoding encoding.Encoding
	begins   *regexp.Regexp

	all     map[string]*followed // by id
	emptied []*emptied
	ignored map[string]ignored // by id
	looked  bool               // for files that were rotated, since the last one was
}

// emptied is a file that was truncated, as it was before.
type emptied struct {
	path   string
	read   int64 // how far
	before mark  // what stood there, as in followed
	sent   int64 // how much of that was given on
	copied bool  // there is a copy, which has the rest
}

// ignored is a file that can't be followed.
type ignored struct {
	until time.Time
	why   string // as it was told
}

// run follows files until ctx ends.
func (in *files) run(ctx context.Context) error {
	in.all, in.ignored = map[string]*followed{}, map[string]ignored{}
	defer func() {
		for _, x := range in.all {
			x.f.Close()
		}
	}()
	buf := make([]byte, readBytes)
	var scanned time.Time
	for ctx.Err() == nil {
		if time.Since(scanned) > scanEvery {
			in.scan(ctx)
			scanned = time.Now()
		}
		if !in.round(ctx, buf) {
			wait(ctx, readEvery)
		}
	}
	return nil
}

// round reads on in each file, and tells whether there was anything.
func (in *files) round(ctx context.Context, buf []byte) (news bool) {
	for _, id := range in.inOrder() {
		x := in.all[id]
		more, err := x.follow(ctx, buf)
		if err == nil && !more && !x.gone.IsZero() && time.Since(x.gone) > goneFor && time.Since(x.heard) > goneFor {
			delete(in.all, id)
			err = x.finish(ctx)
		}
		if ctx.Err() != nil {
			return false
		}
		if err != nil {
			in.log.Error("a file can't be read", "path", x.path, "error", err)
			x.f.Close()
			delete(in.all, id)
		}
		news = news || more
	}
	return news
}

// inOrder returns the ids of files, those that are gone first: their lines are older than those of their successors.
func (in *files) inOrder() []string {
	ids := make([]string, 0, len(in.all))
	for id := range in.all {
		ids = append(ids, id)
	}
	written := func(x *followed) int64 {
		if info, err := x.f.Stat(); err == nil && !x.gone.IsZero() {
			return info.ModTime().UnixNano()
		}
		return math.MaxInt64
	}
	slices.SortFunc(ids, func(a, b string) int {
		return cmp.Or(cmp.Compare(written(in.all[a]), written(in.all[b])), cmp.Compare(in.all[a].path, in.all[b].path))
	})
	return ids
}

// scan looks which files there are, and which have gone.
func (in *files) scan(ctx context.Context) {
	here := map[string]bool{}
	for _, path := range in.matching() {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		id := fileID(path, info)
		here[id] = true
		if x := in.all[id]; x != nil {
			if own, err := x.f.Stat(); err == nil && os.SameFile(own, info) {
				x.path, x.gone = path, time.Time{}
				continue
			}
			// Another file has got the id of one that is gone, which is read to its end under another.
			delete(in.all, id)
			x.id, x.gone = id+" before "+time.Now().Format(time.RFC3339Nano), time.Now()
			in.all[x.id], here[x.id] = x, true
		}
		if time.Now().After(in.ignored[id].until) {
			in.begin(id, path)
		}
	}
	maps.DeleteFunc(in.ignored, func(id string, i ignored) bool { return !here[id] && time.Now().After(i.until) })
	for id, x := range in.all {
		if !here[id] && x.gone.IsZero() {
			x.gone, in.looked = time.Now(), false
		}
	}
	if in.looked {
		return
	}
	if err := in.rotated(ctx); err != nil {
		in.log.Error("files that were rotated can't be followed yet", "error", err)
		return
	}
	in.looked = true
}

// matching returns the paths that are wanted, without what is compressed.
func (in *files) matching() []string {
	var out []string
	for _, pattern := range in.Paths {
		found, _ := filepath.Glob(pattern) // the pattern was checked
		for _, path := range found {
			excluded := slices.ContainsFunc(in.Exclude, func(p string) bool {
				whole, _ := filepath.Match(p, path)
				name, _ := filepath.Match(p, filepath.Base(path))
				return whole || name
			})
			if !excluded && !slices.Contains(compressed, strings.ToLower(filepath.Ext(path))) && !slices.Contains(out, path) {
				out = append(out, path)
			}
		}
	}
	// A file comes before what was rotated from it, whose names are longer: by it is seen what is a copy.
	slices.SortStableFunc(out, func(a, b string) int { return cmp.Compare(len(a), len(b)) })
	return out
}

// compressed are the ends of names of files that others have packed: what is in them was read before.
var compressed = []string{".gz", ".bz2", ".xz", ".zst", ".lz4", ".zip", ".z", ".lzma"}

// packed are how such files begin, whatever they are called.
var packed = [][]byte{{0x1f, 0x8b}, []byte("BZh"), {0xfd, '7', 'z', 'X', 'Z'}, {0x28, 0xb5, 0x2f, 0xfd}, []byte("PK\x03\x04")}

// begin follows another file, from where it was read to.
func (in *files) begin(id, path string) {
	ignore := func(why string, err error) {
		if in.ignored[id].why != why {
			in.log.Warn("a file is left alone", "path", path, "why", why, "error", err)
		}
		in.ignored[id] = ignored{time.Now().Add(ignoredFor), why}
	}
	if len(in.all) >= maxFiles {
		ignore("too many files match at once; give patterns that match fewer", nil)
		return
	}
	f, err := os.Open(path)
	if err != nil {
		ignore("it can't be opened", err)
		return
	}
	head := make([]byte, 8)
	n, _ := f.ReadAt(head, 0)
	if slices.ContainsFunc(packed, func(p []byte) bool { return bytes.HasPrefix(head[:n], p) }) {
		f.Close()
		ignore("it is compressed", nil)
		return
	}
	x := &followed{in: in, id: id, path: path, f: f, heard: time.Now(), since: time.Now().Add(-timesLag).UnixNano()}
	offset, since, later := in.start(id, path, f)
	if later {
		f.Close()
		return
	}
	if since > 0 {
		x.since = since
	}
	if err := x.open(offset); err != nil {
		f.Close()
		ignore("it can't be read", err)
		return
	}
	in.all[id] = x
}

// start returns where a file is read from, and since when it was followed; 0: it wasn't. later: it is a copy of one that is followed, and has nothing
// of its own before that one is truncated.
func (in *files) start(id, path string, f *os.File) (offset, since int64, later bool) {
	known := in.queue.allPositions()
	var p filePosition
	if at := known[id]; at != nil && json.Unmarshal(at, &p) == nil && p.matches(f) {
		return p.Offset, p.Since, false // else it is another file, which has got the number of one that was deleted
	}
	// Rotation may copy a file and empty it. The copy has another number, a name made of the file's, and what was read already.
	for _, x := range in.all {
		if read := x.read(); x.gone.IsZero() && read > 0 && isRotated(x.path, path) && markOf(x.before).at(f, read) {
			return 0, 0, true
		}
	}
	for _, e := range slices.Backward(in.emptied) {
		if !e.copied && e.read > 0 && isRotated(e.path, path) && e.before.at(f, e.read) {
			e.copied = true
			return e.sent, 0, false
		}
	}
	for _, at := range known {
		if json.Unmarshal(at, &p) == nil && p.Offset > 0 && isRotated(p.Path, path) && p.matches(f) {
			return p.Offset, 0, false
		}
	}
	if in.From == "end" && len(known) == 0 {
		if info, err := f.Stat(); err == nil {
			return info.Size(), 0, false
		}
	}
	return 0, 0, false
}

// rotatedAs is what rotation adds to a name: .1, -20261220, -2026-12-20T10-00-00.000, .old.
var rotatedAs = regexp.MustCompile(`^([-_.][0-9][0-9TZ:._-]*|\.(old|bak|prev))$`)

// isRotated tells whether rotation gives a file such a name, with what it adds at the end or before the file's extension.
func isRotated(path, other string) bool {
	if rest, ok := strings.CutPrefix(other, path); ok {
		return rotatedAs.MatchString(rest)
	}
	ext := filepath.Ext(path)
	rest, ok := strings.CutPrefix(other, strings.TrimSuffix(path, ext))
	if !ok || !strings.HasSuffix(rest, ext) {
		return false
	}
	return rotatedAs.MatchString(strings.TrimSuffix(rest, ext))
}

// rotated looks for files that were renamed before they were read to their end, or before anybody saw them under the name that is followed, and for copies of
// files that were truncated since, and reads them. It forgets the positions of those that are no longer there. Errors are those of the queue.
func (in *files) rotated(ctx context.Context) error {
	var known []filePosition
	ids := map[string]filePosition{}
	for id, at := range in.queue.allPositions() {
		var p filePosition
		if json.Unmarshal(at, &p) == nil && strings.HasPrefix(id, "file ") && in.wants(p.Path) {
			known, ids[id] = append(known, p), p
		}
	}
	for _, x := range in.all { // also those that have given nothing yet
		known = append(known, filePosition{Path: x.path, Since: x.since})
	}
	dirs := map[string]bool{}
	for _, p := range known {
		dirs[filepath.Dir(p.Path)] = true
	}
	here := map[string]bool{}
	for dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil // nothing is known of the positions there
		}
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			info, err := e.Info()
			if err != nil || !info.Mode().IsRegular() {
				continue
			}
			id := fileID(path, info)
			here[id] = true
			if in.all[id] != nil || time.Now().Before(in.ignored[id].until) || slices.Contains(compressed, strings.ToLower(filepath.Ext(path))) {
				continue
			}
			p, seen := ids[id]
			if !seen {
				i := slices.IndexFunc(known, func(k filePosition) bool { return isRotated(k.Path, path) && info.ModTime().UnixNano() > k.Since })
				if i < 0 {
					continue
				}
				p = known[i]
			} else if p.Done {
				continue
			}
			if err := in.beginRotated(ctx, id, path, p.Path); err != nil {
				return err
			}
		}
	}
	for id := range ids {
		if !here[id] && in.all[id] == nil {
			in.forget(id)
		}
	}
	return nil
}

// beginRotated follows a file to its end that had another name when it was written. Its position is noted at once: from then on it is known, whatever becomes of the others'.
func (in *files) beginRotated(ctx context.Context, id, path, written string) error {
	in.begin(id, path)
	x := in.all[id]
	if x == nil {
		return nil
	}
	x.path, x.gone = written, time.Now()
	err := x.note(ctx, nil)
	if err != nil {
		x.f.Close()
		delete(in.all, id)
	}
	return err
}

// forget takes a position out. It comes back when the queue can't be written, and does no harm.
func (in *files) forget(id string) {
	if err := in.queue.put(context.Background(), nil, positions{id: nil}, false, nil); err != nil {
		in.log.Debug("a position stays", "id", id, "error", err)
	}
}

// wants tells whether a path is one of this input's, or that of a file that was rotated from one.
func (in *files) wants(path string) bool {
	return slices.ContainsFunc(in.Paths, func(p string) bool {
		ok, _ := filepath.Match(p, path)
		return ok || isRotated(p, path)
	})
}
