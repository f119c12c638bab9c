package simulation

import (
	"maps"
	"slices"
)

// Shrink returns a smaller workload that still fails. It removes ever shorter runs of steps, and then the faults and writers of the remaining
// steps. firstFailing returns the index of a candidate that fails, or -1; it receives at most batch candidates, which it may run concurrently.
func Shrink(w Workload, batch int, firstFailing func([]Workload) int) Workload {
	// sweep tries edit at the positions 0, stride, 2*stride and so on. A successful edit is tried again at the same position.
	sweep := func(stride int, edit func(steps []Step, at int) []Step) (shrunk bool) {
		for at := 0; at < len(w.Steps); {
			var candidates []Workload
			var positions []int
			for ; at < len(w.Steps) && len(candidates) < batch; at += stride {
				if steps := edit(slices.Clone(w.Steps), at); steps != nil {
					candidates, positions = append(candidates, Workload{w.Cluster, steps}), append(positions, at)
				}
			}
			if i := firstFailing(candidates); i >= 0 {
				w, at, shrunk = candidates[i], positions[i], true
			}
		}
		return shrunk
	}
	for length := max(len(w.Steps)/2, 1); ; length = max(length/2, 1) {
		shrunk := sweep(length, func(steps []Step, at int) []Step { return slices.Delete(steps, at, min(at+length, len(steps))) })
		if length == 1 && !shrunk {
			break
		}
	}
	for _, extra := range [][]string{faultArguments, {"writer"}} {
		sweep(1, func(steps []Step, at int) []Step {
			if steps[at].text(extra[0]) == "" || steps[at].Op == "fault" {
				return nil
			}
			steps[at].Args = maps.Clone(steps[at].Args)
			maps.DeleteFunc(steps[at].Args, func(name, _ string) bool { return slices.Contains(extra, name) })
			return steps
		})
	}
	return w
}
