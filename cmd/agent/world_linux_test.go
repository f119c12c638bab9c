package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
)

// memoryQueue is a lineQueue whose unsynced entries a crash can drop.
type memoryQueue struct {
	entries []memoryEntry
	synced  int
	// tamper plants a mistake in the positions that a starting agent reads.
	tamper func(key string, p *filePosition) (keep bool)
}

type memoryEntry struct {
	messages []string
	at       positions
}

func (q *memoryQueue) put(_ context.Context, records [][]byte, at positions, _ bool, stored func()) error {
	e := memoryEntry{at: at}
	for _, r := range records {
		var row struct{ Message string }
		if err := json.Unmarshal(r, &row); err != nil {
			return err
		}
		e.messages = append(e.messages, row.Message)
	}
	if q.entries = append(q.entries, e); stored != nil {
		q.synced = len(q.entries)
		stored()
	}
	return nil
}

func (q *memoryQueue) allPositions() positions {
	all := positions{}
	for _, e := range q.entries {
		maps.Copy(all, e.at)
	}
	for key, stored := range all {
		var p filePosition
		if stored == nil || q.tamper != nil && json.Unmarshal(stored, &p) == nil && !q.tamper(key, &p) {
			delete(all, key)
		} else if q.tamper != nil && strings.HasPrefix(key, fileKeyPrefix) {
			all[key], _ = json.Marshal(p)
		}
	}
	return all
}

func (q *memoryQueue) messages() (all []string) {
	for _, e := range q.entries {
		all = append(all, e.messages...)
	}
	return all
}

// world runs a file input step by step on real files, with a simulated clock that also dates the files.
type world struct {
	t     *testing.T
	dir   string
	cfg   FileInput
	queue memoryQueue
	in    *files // nil while the agent is stopped
	now   time.Time
	log   strings.Builder // the warnings
}

func newWorld(t *testing.T, cfg FileInput) *world {
	w := &world{t: t, dir: t.TempDir(), cfg: cfg, now: time.Now()}
	w.cfg.Paths = slices.Clone(cfg.Paths)
	for i, p := range cfg.Paths {
		w.cfg.Paths[i] = w.path(p)
	}
	w.must(w.cfg.validate())
	t.Cleanup(w.stop)
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

// start starts the agent, which does nothing until it is stepped.
func (w *world) start() {
	w.in = newFiles(w.cfg, nil, "", &w.queue, slog.New(slog.NewTextHandler(&w.log, &slog.HandlerOptions{Level: slog.LevelWarn})))
	w.in.now = func() time.Time { return w.now }
}

func (w *world) stop() {
	if w.in != nil {
		w.in.closeAll()
	}
	w.in, w.queue.synced = nil, len(w.queue.entries)
}

// run lets the agent work for a simulated duration. It starts the agent if that is stopped.
func (w *world) run(d time.Duration) {
	if w.in == nil {
		w.start()
	}
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(1100 * time.Millisecond) {
		for w.in.step(w.t.Context()) {
		}
	}
	w.queue.synced = len(w.queue.entries)
}

// settle runs the agent until it has sent everything and forgotten the deleted files.
func (w *world) settle() { w.run(13 * time.Second) }

// date advances the clock and gives the file that modification time.
func (w *world) date(path string) {
	w.now = w.now.Add(20 * time.Millisecond)
	w.must(os.Chtimes(path, w.now, w.now))
	w.now = w.now.Add(20 * time.Millisecond)
}

func (w *world) open(name string, flags int) *os.File {
	w.must(os.MkdirAll(filepath.Dir(w.path(name)), 0o700))
	f, err := os.OpenFile(w.path(name), os.O_WRONLY|os.O_CREATE|flags, 0o600)
	w.must(err)
	w.t.Cleanup(func() { f.Close() })
	return f
}

func (w *world) writeTo(f *os.File, text string) {
	_, err := f.WriteString(text)
	w.must(err)
	w.date(currentPath(f))
}

func (w *world) write(name, text string) {
	f := w.open(name, os.O_APPEND)
	defer f.Close()
	w.writeTo(f, text)
}

func (w *world) read(name string) string {
	text, err := os.ReadFile(w.path(name))
	w.must(err)
	return string(text)
}

func (w *world) rename(from, to string) {
	w.must(os.MkdirAll(filepath.Dir(w.path(to)), 0o700))
	w.must(os.Rename(w.path(from), w.path(to)))
}

func (w *world) remove(name string) { w.must(os.RemoveAll(w.path(name))) }

func (w *world) copy(from, to string) { w.write(to, w.read(from)) }

func (w *world) truncate(name string) {
	w.must(os.Truncate(w.path(name), 0))
	w.date(w.path(name))
}

func (w *world) link(name, target string) {
	w.must(os.MkdirAll(filepath.Dir(w.path(name)), 0o700))
	w.remove(name)
	w.must(os.Symlink(w.path(target), w.path(name)))
}

// compress replaces a file with NAME.gz and keeps its modification time, as logrotate does.
func (w *world) compress(name string) {
	info, err := os.Stat(w.path(name))
	w.must(err)
	var b bytes.Buffer
	z, _ := gzip.NewWriterLevel(&b, gzip.StatelessCompression)
	_, err = z.Write([]byte(w.read(name)))
	w.must(err)
	w.must(z.Close())
	w.must(os.WriteFile(w.path(name+".gz"), b.Bytes(), 0o600))
	w.must(os.Chtimes(w.path(name+".gz"), info.ModTime(), info.ModTime()))
	w.remove(name)
}

// expect checks all messages so far, in order, and that a restart adds none.
func (w *world) expect(want ...string) {
	w.t.Helper()
	for range 2 {
		w.settle()
		if got := w.queue.messages(); !slices.Equal(got, want) {
			w.t.Fatalf("got %.60q, want %.60q", got, want)
		}
		w.stop()
	}
}
