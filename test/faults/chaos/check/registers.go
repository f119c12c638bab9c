package check

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Registers is a history of writes and reads of numbered registers, to be checked for linearizability. A register starts at 0, and each of its
// writes has a different value. It is safe for concurrent use.
type Registers struct {
	f     *Findings
	start time.Time
	mu    sync.Mutex
	ops   map[int64][]porcupine.Operation // by register
	reads int
}

// Access is the kind of an operation on a register.
type Access int

const (
	Get   Access = iota // returns the value
	Set                 // replaces the value
	Raise               // replaces the value if that is lower
)

// RegisterOp is one operation. How describes its path and node for the evidence.
type RegisterOp struct {
	Register int64
	Access   Access
	Value    int64
	How      string
}

// Never is the time of return of a write whose outcome is unknown.
const Never = time.Duration(math.MaxInt64)

// NewRegisters returns an empty history.
func NewRegisters(f *Findings) *Registers {
	return &Registers{f: f, start: time.Now(), ops: map[int64][]porcupine.Operation{}}
}

// Now is the time on the history's clock.
func (r *Registers) Now() time.Duration { return time.Since(r.start) }

// Add records an operation. A read that has failed must be left out.
func (r *Registers) Add(op RegisterOp, called, returned time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops[op.Register] = append(r.ops[op.Register], porcupine.Operation{Input: op, Call: int64(called), Return: int64(returned)})
	if op.Access == Get {
		r.reads++
	}
}

// Reads returns the number of values that were read.
func (r *Registers) Reads() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reads
}

var registerModel = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, input, _ any) (bool, any) {
		value, op := state.(int64), input.(RegisterOp)
		switch op.Access {
		case Set:
			return true, op.Value
		case Raise:
			return true, max(value, op.Value)
		}
		return op.Value == value, value
	},
}

// Judge looks for an order of each register's operations that explains all its reads. timeout applies to each register.
func (r *Registers) Judge(timeout time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, register := range slices.Sorted(maps.Keys(r.ops)) {
		history := withoutUnseen(r.ops[register])
		switch result, info := porcupine.CheckOperationsVerbose(registerModel, history, timeout); result {
		case porcupine.Illegal:
			r.f.Add("linearizability", "register %d: no order explains the history from about here on:\n%s", register, evidence(history, info))
		case porcupine.Unknown:
			r.f.Add("linearizability", "register %d: the search among %d operations has not ended after %v", register, len(history), timeout)
		}
	}
}

// withoutUnseen removes the writes with an unknown outcome that no read has returned. They may count as the last operations, and each would
// double the search.
func withoutUnseen(history []porcupine.Operation) []porcupine.Operation {
	seen := map[int64]bool{}
	for _, x := range history {
		if op := x.Input.(RegisterOp); op.Access == Get {
			seen[op.Value] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(history), func(x porcupine.Operation) bool {
		return x.Return == int64(Never) && !seen[x.Input.(RegisterOp).Value]
	})
}

// evidence lists the operations around the end of the longest prefix that can be linearized.
func evidence(history []porcupine.Operation, info porcupine.LinearizationInfo) (text string) {
	const around = 6
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	var shown, rest []porcupine.Operation
	placed := map[int]bool{}
	for i, at := range longest {
		if placed[at] = true; i >= len(longest)-around {
			shown = append(shown, history[at])
		}
	}
	for at, x := range history {
		if !placed[at] {
			rest = append(rest, x)
		}
	}
	slices.SortFunc(rest, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	for _, x := range append(shown, rest[:min(around, len(rest))]...) {
		op, until := x.Input.(RegisterOp), "never"
		if x.Return != int64(Never) {
			until = time.Duration(x.Return).Round(time.Microsecond).String()
		}
		text += fmt.Sprintf("  %v to %s: %s %d, %s\n", time.Duration(x.Call).Round(time.Microsecond), until, [...]string{"read", "set", "raise to"}[op.Access], op.Value, op.How)
	}
	return text
}
