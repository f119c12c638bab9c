// Package quarantine remembers across restarts which views may have crashed the node, so that they are not started again automatically.
//
// A view is a suspect if the Go runtime's report of a crash shows it on the failing goroutine, or if it held a large part of the memory for ticks when
// the process ended without stopping, as it does when the kernel kills it. A suspect is a file in the directory, which needs no fsync to outlive the
// process. Only one Records may be open in a process.
package quarantine

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/memory"
)

const (
	reportFile     = "report"      // receives the report of a crash of this process
	lastReportFile = "last-report" // the previous one, for the operator
	suspectPrefix  = "view-"
)

// Records is the directory of suspects. It is safe for concurrent use.
type Records struct {
	dir string
	log *slog.Logger

	mu       sync.Mutex
	suspects map[ids.StreamID]bool // of earlier processes
}

// Open reads the suspects in a directory, which it creates, and directs the report of a crash there.
func Open(dir string, log *slog.Logger) (*Records, error) {
	r := &Records{dir: dir, log: log, suspects: map[ids.StreamID]bool{}}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := r.readReport(); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if id, err := strconv.ParseUint(strings.TrimPrefix(e.Name(), suspectPrefix), 10, 64); err == nil {
			r.suspects[ids.StreamID(id)] = true
			log.Warn("a view may have crashed this node, and will be paused", "view_id", id, "details", dir)
		}
	}
	report, err := os.OpenFile(filepath.Join(dir, reportFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	// The runtime reads this setting again when the variable changes. A later one of the user overrides it.
	err = os.Setenv("GODEBUG", "tracebacklabels=1,"+os.Getenv("GODEBUG"))
	return r, errors.Join(err, debug.SetCrashOutput(report, debug.CrashOptions{}), report.Close())
}

// readReport turns the report of the last crash into a suspect, if it names a view.
func (r *Records) readReport() error {
	path := filepath.Join(r.dir, reportFile)
	report, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(report) == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	if view := culprit(string(report)); view != 0 {
		if err := os.WriteFile(r.pathOf(view), nil, 0o600); err != nil {
			return err
		}
	}
	return os.Rename(path, filepath.Join(r.dir, lastReportFile))
}

var (
	firstGoroutine = regexp.MustCompile(`(?m)^goroutine \d+ .*\n(?:.+\n)*`)
	viewLabel      = regexp.MustCompile(`\A.*\[running.*"` + memory.ViewLabel + `": "(\d+)"`)
)

// culprit returns the view whose operators were running on the goroutine that crashed, or 0. A goroutine inherits the labels of its creator, so the
// label alone is no evidence.
func culprit(report string) ids.StreamID {
	stack := firstGoroutine.FindString(report)
	label := viewLabel.FindStringSubmatch(stack)
	if label == nil || !strings.Contains(stack, "scheduler.Guard(") || strings.HasPrefix(report, "SIGQUIT") {
		return 0
	}
	id, _ := strconv.ParseUint(label[1], 10, 64) // 0 is no view
	return ids.StreamID(id)
}

func (r *Records) pathOf(view ids.StreamID) string {
	return filepath.Join(r.dir, suspectPrefix+strconv.FormatUint(uint64(view), 10))
}

// Suspects implements views.Quarantine.
func (r *Records) Suspects(view ids.StreamID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.suspects[view]
}

// SetLarge implements views.Quarantine.
func (r *Records) SetLarge(view ids.StreamID, large bool) {
	var err error
	if large {
		err = os.WriteFile(r.pathOf(view), nil, 0o600)
	} else if err = os.Remove(r.pathOf(view)); errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		r.log.Warn("could not record which views use much memory; a crash may be attributed wrongly", "error", err)
	}
}

// Keep forgets the suspects for which keep returns false. It is called once the catalog has paused or dropped a view.
func (r *Records) Keep(keep func(ids.StreamID) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for view := range r.suspects {
		if !keep(view) {
			delete(r.suspects, view)
			r.SetLarge(view, false)
		}
	}
}
