package simulation

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
)

// TestWorkloads runs a few generated workloads, and those that once found a defect.
func TestWorkloads(t *testing.T) {
	t.Parallel()
	workloads := map[string]Workload{}
	for seed := range uint64(testsize.Pick(1, 20)) {
		workloads[fmt.Sprint("seed-", seed+1)] = Generate(seed + 1)
	}
	files, err := filepath.Glob("testdata/regressions/*.workload")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		workloads[filepath.Base(file)] = readWorkload(t, file)
	}
	for name, w := range workloads {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if r := runIn(t.Context(), os.Args[0], w); r.Check != "" {
				t.Errorf("%v\n%s", r, keep(name, r))
			}
		})
	}
}

func TestSeedDeterminesWorkload(t *testing.T) {
	for seed := range uint64(50) {
		parsed, err := Parse(Generate(seed).String())
		if err != nil || !reflect.DeepEqual(parsed, Generate(seed)) {
			t.Fatalf("the workload of seed %d differs from its printed and parsed copy: %v", seed, err)
		}
	}
}

func TestShrink(t *testing.T) {
	w := Generate(1)
	w.Steps = slices.Insert(w.Steps, 7, Step{"drop", map[string]string{"of": "first", "fault": "kill", "after": "1ms", "writer": "table1"}})
	w.Steps = slices.Insert(w.Steps, 30, Step{"drop", map[string]string{"of": "second", "fault": "power"}})
	fails := func(w Workload) bool {
		return slices.ContainsFunc(w.Steps, func(s Step) bool { return s.text("of") == "first" }) &&
			slices.ContainsFunc(w.Steps, func(s Step) bool { return s.text("of") == "second" && s.text("fault") != "" })
	}
	small := Shrink(w, 3, func(candidates []Workload) int { return slices.IndexFunc(candidates, fails) })
	if got, want := fmt.Sprint(small.Steps), "[drop of=first drop fault=power of=second]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
