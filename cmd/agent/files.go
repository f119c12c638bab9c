package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/retry"
)

const (
	scanEvery = time.Second
	readEvery = 200 * time.Millisecond
	// readBytes is the size of one read.
	readBytes = 256 << 10
	// quiet is how long a line waits for continuation lines.
	quiet = time.Second
	// rotatedIdle is how long a rotated or deleted file must be idle before its unterminated last line is sent. A deleted file is then closed to free its space,
	// unless it still has a writer.
	rotatedIdle = 5 * time.Second
	// closeIdle is how long a rotated file must be idle before it is closed. Scans reopen it if it grows.
	closeIdle = time.Minute
	// maxOpenFiles bounds the open files of an input. Above crowded, idle files are closed to make room for those that have grown.
	maxOpenFiles = 1000
	crowded      = 800
	// maxTrackedFiles bounds the positions of an input.
	maxTrackedFiles = 20_000
)

// lineQueue is the part of queue that a file input uses.
type lineQueue interface {
	allPositions() positions
	put(ctx context.Context, records [][]byte, at positions, wait bool, stored func()) error
}

// files is the input that follows files. DESIGN.md explains how it survives rotation.
type files struct {
	FileInput
	earlier   []FileInput // the preceding inputs of the same stream, which take precedence for the paths that they select
	host      string
	queue     lineQueue
	log       *slog.Logger
	now       func() time.Time
	hasWriter func(*os.File) (has, known bool)
	encoding  charset.Encoding
	begins    *regexp.Regexp

	tracked  map[string]*tracked // by key
	patterns map[string]patternState
	changed  map[string]any    // the state that the next save writes, by key; nil deletes a key
	warned   map[string]string // the last warning about each file, by ID
	open     int               // the number of open files
	scanned  time.Time         // zero if a scan is due at once
	buf      []byte
}

// newFiles returns an input that resumes from the positions in q. The configuration has passed validate.
func newFiles(cfg FileInput, earlier []FileInput, host string, q lineQueue, log *slog.Logger) *files {
	in := &files{
		FileInput: cfg, earlier: earlier, host: host, queue: q, log: log, now: time.Now, hasWriter: hasWriter, buf: make([]byte, readBytes),
		tracked: map[string]*tracked{}, patterns: map[string]patternState{}, changed: map[string]any{}, warned: map[string]string{},
	}
	in.begins, _ = cfg.begins()
	in.encoding, _ = charset.Find(cfg.Encoding)
	for key, stored := range q.allPositions() {
		var state patternState
		if pattern, ok := strings.CutPrefix(key, patternKeyPrefix); ok && json.Unmarshal(stored, &state) == nil {
			in.patterns[pattern] = state
		}
		t := &tracked{key: key}
		if strings.HasPrefix(key, fileKeyPrefix) && json.Unmarshal(stored, &t.filePosition) == nil && in.selects(t.Path) && !in.yields(t.Path) {
			t.migratePosition()
			in.tracked[key] = t
		}
	}
	return in
}

// yields reports whether an earlier input sends the lines of a path to the same stream.
func (in *files) yields(path string) bool {
	return slices.ContainsFunc(in.earlier, func(other FileInput) bool { return other.selects(path) })
}

// run follows files until ctx ends.
func (in *files) run(ctx context.Context) error {
	defer in.closeAll()
	for ctx.Err() == nil {
		if !in.step(ctx) {
			_ = retry.Pause(ctx, readEvery)
		}
	}
	return nil
}

// step scans if a scan is due, reads once from every open file, and reports whether there is more to do at once.
func (in *files) step(ctx context.Context) (busy bool) {
	if in.now().Sub(in.scanned) >= scanEvery {
		in.scan(ctx)
		in.scanned = in.now()
	}
	behind := map[string]bool{} // the paths with an older generation that has not been read to its end
	for _, t := range in.oldestFirst() {
		if behind[t.Path] || ctx.Err() != nil {
			continue
		}
		n, err := in.follow(ctx, t)
		switch {
		case errors.Is(err, errTruncated):
			in.log.Info("a file was truncated; reading it from the start", "path", t.Location)
			in.detach(t)
			in.scanned = time.Time{}
		case err != nil:
			in.warn(t.ID, t.Location, err)
			if info, statErr := t.src.f.Stat(); statErr == nil && (t.src.gzip != nil || errors.Is(err, errCompressed)) {
				t.stamp = stampOf(info) // another attempt is pointless until the file changes
			}
			in.close(t)
		}
		behind[t.Path] = n >= readBytes-markBytes
		busy = busy || n > 0
	}
	return busy || in.scanned.IsZero()
}

// oldestFirst returns the open files. Rotated files come first, so that the lines of a log keep their order.
func (in *files) oldestFirst() []*tracked {
	open := slices.DeleteFunc(slices.Collect(maps.Values(in.tracked)), func(t *tracked) bool { return t.src == nil })
	slices.SortFunc(open, func(a, b *tracked) int {
		if a.live && b.live {
			return cmp.Compare(a.Path, b.Path)
		}
		return cmp.Or(falseFirst(a.live, b.live), cmp.Compare(a.Modified, b.Modified), cmp.Compare(a.Location, b.Location))
	})
	return open
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// follow reads once from a file, queues the complete texts, and returns the number of bytes read.
func (in *files) follow(ctx context.Context, t *tracked) (int, error) {
	var data []byte
	err := in.startCutter(t)
	if err == nil && t.cut != nil {
		data, err = t.read(in.buf)
	}
	if err != nil {
		return 0, err
	}
	if t.drained = len(data) == 0; !t.drained {
		t.active = in.now()
		in.emit(ctx, t, func(c *cutter, take func(text)) { c.add(data, take) })
		return len(data), nil
	}
	idle := in.now().Sub(t.active)
	switch {
	case t.src.gzip != nil:
		in.emit(ctx, t, (*cutter).finish)
		in.closeAtEnd(t)
	case idle > rotatedIdle && !t.live:
		in.emit(ctx, t, (*cutter).finish)
		if t.deleted {
			in.releaseDeleted(t)
		} else if idle > closeIdle || in.open >= crowded {
			in.closeAtEnd(t)
		}
	case idle > quiet:
		in.emit(ctx, t, (*cutter).flush)
		if in.open >= crowded && !t.deleted {
			in.closeAtEnd(t)
		}
	}
	return 0, nil
}

// releaseDeleted closes a deleted file that is idle, unless a process still writes to it.
func (in *files) releaseDeleted(t *tracked) {
	switch has, known := in.hasWriter(t.src.f); {
	case has && in.open < crowded:
		return
	case has:
		in.log.Warn("closing a deleted file that still has a writer, because too many files are open; its further lines are lost", "path", t.Location)
	case !known:
		in.log.Warn("closing a deleted file; if a process still writes to it, those lines are lost. On a local Linux file system, CAP_LEASE lets the agent wait for the writer",
			"path", t.Location)
	}
	in.detach(t)
}

// startCutter prepares to read from Offset. It leaves the cutter nil while the file has no data.
func (in *files) startCutter(t *tracked) error {
	if t.cut != nil {
		return nil
	}
	if len(t.Prefix) == 0 {
		if err := t.identify(t.src); err != nil || len(t.Prefix) == 0 {
			return err
		}
		in.touch(t)
	}
	window, err := t.src.before(t.Offset)
	if err != nil {
		return err
	}
	if markOf(window) != t.Tail {
		return errTruncated
	}
	t.window, t.cut = window, newCutter(t.Prefix, t.Offset, in.encoding, in.Multiline, in.begins)
	if in.Format == formatContainer {
		t.cut.containers = &containerTexts{joining: t.cut.joining}
	}
	return nil
}

// emit runs an operation of the file's cutter, and queues the resulting texts together with the position after them.
func (in *files) emit(ctx context.Context, t *tracked, operation func(*cutter, func(text))) {
	if t.cut == nil {
		return
	}
	var texts []text
	reported := t.cut.invalid != nil
	operation(t.cut, func(one text) { texts = append(texts, one) })
	if err := t.cut.invalid; err != nil && !reported {
		in.log.Warn("a file has invalid text, which is replaced with U+FFFD; set the option encoding of its input, such as windows-1252", "path", t.Location, "error", err)
	}
	if t.advance() {
		in.touch(t)
		in.save(ctx, in.records(t, texts), nil)
	}
}

func (in *files) records(t *tracked, texts []text) [][]byte {
	from := source{format: in.Format, host: in.host, attributes: []string{"log.file.path", t.Path}}
	if in.Format == formatContainer {
		if t.container.path != t.Path {
			t.container = containerOf(t.Path)
		}
		from.service, from.attributes = t.container.name, slices.Concat(t.container.attributes, from.attributes)
	}
	records, now := make([][]byte, len(texts)), in.now()
	for i, one := range texts {
		if one.stream == "" {
			records[i] = from.record(one.bytes, now)
			continue
		}
		labeled := from
		labeled.attributes = append([]string{"log.iostream", one.stream}, from.attributes...)
		records[i] = labeled.rowOf(one.bytes, one.at)
	}
	return records
}

// touch includes a position in the next save.
func (in *files) touch(t *tracked) { in.changed[t.key] = &t.filePosition }

// save queues records and all changed state atomically. It retries until it succeeds or ctx ends, because the state in memory is already past the records.
func (in *files) save(ctx context.Context, records [][]byte, stored func()) {
	if len(in.changed) == 0 {
		return
	}
	at := make(positions, len(in.changed))
	for key, state := range in.changed {
		at[key] = nil
		if state != nil {
			at[key], _ = json.Marshal(state) // strings and numbers cannot fail
		}
	}
	for ctx.Err() == nil {
		err := in.queue.put(ctx, records, at, true, stored)
		if err == nil {
			clear(in.changed)
			return
		}
		if ctx.Err() == nil {
			in.log.Error("cannot write to the buffer; reading is paused", "error", err)
			_ = retry.Pause(ctx, longPause)
		}
	}
}

// attach makes src the file of t, or closes it if too many files are open. In that case a later scan opens it again.
func (in *files) attach(t *tracked, src *content) {
	if t.src != nil {
		t.src.close()
		in.open--
	}
	t.src, t.stamp, t.deleted, t.active = src, stamp{}, false, in.now()
	if in.open++; in.open > maxOpenFiles {
		in.close(t)
	}
}

// close closes the file. The bytes after Offset are read again when it is reopened.
func (in *files) close(t *tracked) {
	if t.src != nil {
		t.src.close()
		in.open--
	}
	t.src, t.cut, t.window = nil, nil, nil
}

// closeAtEnd closes the file until it changes, provided that all of it has been queued.
func (in *files) closeAtEnd(t *tracked) {
	if info, err := t.src.f.Stat(); err == nil && (t.src.gzip != nil || info.Size() == t.Offset) {
		if t.src.gzip != nil && t.identified() {
			t.FinalSize = info.Size()
			in.touch(t)
		}
		in.close(t)
		t.stamp = stampOf(info)
	}
}

// detach records that the file no longer holds the content. The cutter remains, in case the next scan finds a copy that completes its text.
func (in *files) detach(t *tracked) {
	cut, window := t.cut, t.window
	in.close(t)
	t.cut, t.window, t.Detached, t.deleted, t.live = cut, window, true, false, false
	in.touch(t)
}

func (in *files) closeAll() {
	for _, t := range in.tracked {
		in.close(t)
	}
}

// warn logs why a file is not being read, unless that was the last warning about it or the file has merely moved.
func (in *files) warn(id, path string, err error) {
	if !errors.Is(err, errReplaced) && !errors.Is(err, fs.ErrNotExist) && in.warned[id] != err.Error() {
		in.warned[id] = err.Error()
		in.log.Warn("cannot read a file", "path", path, "error", err)
	}
}
