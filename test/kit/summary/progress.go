package main

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// maxSilence is the longest time without a line of output.
const maxSilence = 15 * time.Second

// progress tracks which packages are running.
type progress struct {
	start   time.Time
	silence *time.Ticker // fires when no package has finished for maxSilence
	running map[string]bool
}

func (p *progress) begin() {
	p.start, p.silence, p.running = time.Now(), time.NewTicker(maxSilence), map[string]bool{}
}

func (p *progress) add(e event) {
	if e.Test != "" {
		return
	}
	switch e.Action {
	case "start":
		p.running[e.Package] = true
	case "pass", "fail":
		delete(p.running, e.Package)
		p.silence.Reset(maxSilence)
	case "skip": // it has no tests, and prints nothing
		delete(p.running, e.Package)
	}
}

func (p *progress) report(passed int) string {
	doing := "compiling"
	if names := slices.Sorted(maps.Keys(p.running)); len(names) > 0 {
		for i, name := range names {
			names[i] = path.Base(name)
		}
		doing = "running " + strings.Join(names, ", ")
	}
	return fmt.Sprintf("... %v, %d tests passed; %s", time.Since(p.start).Round(time.Second), passed, doing)
}
