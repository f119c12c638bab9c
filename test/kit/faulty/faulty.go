// Package faulty builds a millrace whose disk can be made slow or failing and whose wall clock can be stepped while it
// runs. The production code has no switch for that: the build lays a few changed lines over it (go build -overlay).
package faulty

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Names of the switches: files in the folder that the environment variable MILLRACE_CHAOS_CONTROL names.
const (
	Disk  = "disk"  // "delay MS": each fsync takes so long; "fail write", "fail sync": these fail; "lie": fsyncs do nothing
	Clock = "clock" // microseconds that are added to the wall clock
	// "PERCENT SEED": the power fails now. What was synced is written to the folder, and so many percent of the blocks that
	// weren't, by chance, and the process ends. Only for one that was started with Memory.
	Power = "power"
)

// Memory is the environment variable that names the data folder of a process whose files are in memory: they are read from
// there at the start, and written when the power fails. A process that ends in another way leaves the folder as it was.
const Memory = "MILLRACE_CHAOS_MEMORY"

// Sector is the environment variable that names a file of requests for unreadable sectors, as package sectors simulates them. A request is
// "OFFSET PERMANENT PATH", with a quoted path. The process removes the file once the sector is unreadable. It does so for a file that exists at
// its start before it opens its stores.
const Sector = "MILLRACE_CHAOS_SECTOR"

// Interval is the environment variable with the time between two rounds of retention, and of what it waits for, as Go writes it;
// 10s and 30s otherwise.
const Interval = "MILLRACE_CHAOS_INTERVAL"

// Retained is the environment variable with how long rows of views and tables can be read as they were; 1m otherwise.
const Retained = "MILLRACE_CHAOS_RETAINED"

// Patience is the environment variable with how long a replica that doesn't get on keeps logs from being truncated; 10m otherwise.
const Patience = "MILLRACE_CHAOS_PATIENCE"

// Grace is the environment variable with how long a replaced view is kept; 20s otherwise.
const Grace = "MILLRACE_CHAOS_GRACE"

// Mistake is the environment variable that turns on a planted mistake. Its value is the fault that reveals the mistake.
const Mistake = "MILLRACE_CHAOS_MISTAKE"

// ViewMistakes is the value of Mistake that plants mistakes in five operators, none of which affects the rows of a query or of a backfill. An integer
// sum ignores retracted values, a join inserts the pairs that it should retract, a top-N forgets the rows that it does not show, EXCEPT forgets its
// stored right rows, and a row does not change when now() reaches it.
const ViewMistakes = "views"

// Set turns a switch; the process sees it within some 20 ms.
func Set(control, name, value string) error {
	tmp := filepath.Join(control, name+".new")
	if err := os.WriteFile(tmp, []byte(value), 0o644); err != nil {
		return err
	}
	return os.Rename(tmp, filepath.Join(control, name))
}

// Clear turns a switch off.
func Clear(control, name string) error {
	if err := os.Remove(filepath.Join(control, name)); err != nil && !os.IsNotExist(err) {
		return err
	}
	return nil
}

// change replaces text in a source file, everywhere in it, and imports the switches if it uses them.
type change struct{ file, from, to string }

var changes = []change{
	{"service/replacer/replacer.go", "> replaceGrace", "> switches.Grace(replaceGrace)"},
	{"storage/options.go", "vfs.Default,", "switches.Disk(vfs.Default),"},
	{"node/env.go", "return vfs.Default", "return switches.Disk(vfs.Default)"},
	{"coordinator/attach.go", "time.Now().Add(c.cfg.WallOffset).UnixMicro()", "switches.Micros(time.Now())"},
	{"coordinator/leader.go", "time.Now().Add(c.cfg.WallOffset).UnixMicro()", "switches.Micros(time.Now())"},
	{"coordinator/leader.go", "now.Add(l.c.cfg.WallOffset).UnixMicro()", "switches.Micros(now)"},
	{"coordinator/leader.go", "now.UnixMicro()", "switches.Micros(now)"},
	{"cluster/catalogcache/await.go", "time.Now().UnixMicro()", "switches.Micros(time.Now())"},
	{"partition/clock.go", "c.wall().UnixMicro()", "switches.Micros(c.wall())"},
	{"partition/config.go", "RetentionInterval: 10 * time.Second", "RetentionInterval: switches.Interval(10 * time.Second)"},
	{"views/config.go", "DurableInterval: 30 * time.Second", "DurableInterval: switches.Interval(30 * time.Second)"},
	{"views/config.go", "RetainTicks:     60_000_000", "RetainTicks:     ids.Tick(switches.Retained(60_000_000))"},
	{"views/shipping/config.go", "Patience:       10 * time.Minute", "Patience:       switches.Patience(10 * time.Minute)"},
	{"partition/tiering/config.go", "{DefaultLocalRetention.Microseconds(),", "{switches.Interval(DefaultLocalRetention).Microseconds(),"},
	{"partition/tiering/config.go", "MinSegmentBytes: 1 << 20", "MinSegmentBytes: 1"},
	{"node/config.go", "ColumnFileRows: 16384", "ColumnFileRows: 64"},
	{"node/config.go", "JoinFilterRows: 10_000", "JoinFilterRows: 0"},
	{"node/config.go", "250_000", "50"},

	// Planted mistakes: a repair writes wrong bytes; a primary on an old disk truncates its followers; a new replica gets batches without records.
	{"storage/sidecar/patch.go", "_, p.err = p.file.WriteAt(", `if switches.Mistake == "damage" { invert(data) }; _, p.err = p.file.WriteAt(`},
	{"partition/replica/olddisk.go", "if from == 0 ||", `if from == 0 || switches.Mistake == "old-disk" ||`},
	{"partition/replica/follow.go", "if t != r.log.hard.Term && termStart-1 < r.log.commit", `if switches.Mistake == "old-disk" && t != r.log.hard.Term { r.log.commit = min(r.log.commit, termStart-1) }
		if t != r.log.hard.Term && termStart-1 < r.log.commit`},
	{"partition/replica/messages.go", "m.Entries = entries", `m.Entries = entries; for _, e := range entries { e.Gone = e.Gone || switches.Mistake == "replace" && !p.inSync }`},

	// See ViewMistakes.
	{"dataflow/aggregate/acc_int.go", "w = in.Weights[i]", `if w = in.Weights[i]; w < 0 && switches.Mistake == "views" { v = 0 }`},
	{"dataflow/join/emit.go", "p.weights[i] = left[l] * right[p.right[i]]", `if p.weights[i] = left[l] * right[p.right[i]]; p.weights[i] < 0 && switches.Mistake == "views" { p.weights[i] *= -1 }`},
	{"dataflow/sorting/topn.go", "if t.appendOnly {\n\t\tkept = n", `if t.appendOnly || switches.Mistake == "views" { kept = n`},
	{"dataflow/setop.go", "left, right = left+l, right+r", `if switches.Mistake == "views" { r = 0 }; left, right = left+l, right+r`},
	{"dataflow/reached.go", "turn(in *record.Delta) error {", `turn(in *record.Delta) error { if switches.Mistake == "views" { return nil }`},
}

const (
	module   = "github.com/millrace/millrace"
	switches = "internal/switches" // where the package is laid
	source   = "test/kit/faulty/switches/switches.go.txt"
)

// Build builds the program of the source tree at root with the switches, and with its own checks, as the tests have it: what both need is compiled once.
func Build(root, out string) error {
	dir, err := os.MkdirTemp("", "millrace-faulty-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if root, err = filepath.Abs(root); err != nil {
		return err
	}
	overlay := map[string]string{filepath.Join(root, switches, "switches.go"): filepath.Join(root, source)}
	texts := map[string]string{}
	for _, c := range changes {
		text, ok := texts[c.file]
		if !ok {
			b, err := os.ReadFile(filepath.Join(root, c.file))
			if err != nil {
				return err
			}
			text = string(b)
		}
		if !strings.Contains(text, c.from) {
			return fmt.Errorf("%s has no %q any more: the list of changes in test/kit/faulty must follow it", c.file, c.from)
		}
		texts[c.file] = strings.ReplaceAll(text, c.from, c.to)
	}
	for file, text := range texts {
		if strings.Contains(text, "switches.") {
			text = strings.Replace(text, "import (\n", fmt.Sprintf("import (\n\t%q\n", module+"/"+switches), 1)
		}
		patched := filepath.Join(dir, strings.ReplaceAll(file, "/", "_"))
		if err := os.WriteFile(patched, []byte(text), 0o644); err != nil {
			return err
		}
		overlay[filepath.Join(root, file)] = patched
	}
	list, err := json.Marshal(map[string]any{"Replace": overlay})
	if err != nil {
		return err
	}
	file := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(file, list, 0o644); err != nil {
		return err
	}
	return build(root, "-tags", "invariants,pebblegozstd", "-overlay", file, "-o", out, "./cmd/millrace")
}

// BuildPlain builds the program as it is.
func BuildPlain(root, out string) error { return build(root, "-o", out, "./cmd/millrace") }

func build(root string, args ...string) error {
	// Without debugging information linking takes half as long; stack traces don't need it.
	cmd := exec.Command("go", append([]string{"build", "-ldflags=-w"}, args...)...)
	cmd.Dir = root
	var errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &errs, &errs
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, &errs)
	}
	return nil
}
