package inherit_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

var numbers = record.Schema{{Name: "n", Type: record.BigInt}}

// recorder is both ends of a transfer. The old view has the rows 1 and 2, and the new stage passes its input through.
type recorder struct {
	transfer   *inherit.Transfer
	old, state opstate.MemState
	fragment   *dataflow.Fragment
	calls      []string // those that have carried rows
	openScans  int
	refusals   int   // the number of calls of HasMatches that return false
	failure    error // of AddOutput
}

func newRecorder(t *testing.T, steps inherit.Stage) *recorder {
	ops := []plan.Op{flowtest.ScanOp(numbers)}
	r := &recorder{fragment: flowtest.New(t, ops, operator.Env{Mode: dataflow.Live, AppendOnly: true})}
	r.transfer = inherit.NewTransfer(steps, ops, &plan.Plan{Output: numbers}, r)
	r.transfer.At = inherit.Position{Width: 1, OldWidth: 1}
	return r
}

func (r *recorder) record(call string, rows *record.Delta) {
	if rows.N > 0 {
		r.calls = append(r.calls, fmt.Sprint(call, rows.Cols[0].Ints[:rows.N]))
	}
}

// expect runs the transfer up to a phase, and compares the calls on the way.
func (r *recorder) expect(t *testing.T, phase inherit.Phase, want ...string) {
	t.Helper()
	r.calls = nil
	if err := r.transfer.RunUntil(phase, r); err != nil || !slices.Equal(r.calls, want) || r.openScans != 0 {
		t.Fatalf("up to phase %d: calls %q, %d open scans and error %v; want calls %q", phase, r.calls, r.openScans, err, want)
	}
}

func (r *recorder) ScanState(_ int, lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	return r.old.Scan(lo, hi, fn)
}

func (r *recorder) OpenRows() (inherit.Rows, error) {
	r.openScans++
	rows := []rowtest.Row{{Values: []record.Value{bigint(1)}, Weight: 1}, {Values: []record.Value{bigint(2)}, Weight: 1}}
	return countedScan{&rowScan{numbers, rows}, &r.openScans}, nil
}

type countedScan struct {
	*rowScan
	open *int
}

func (s countedScan) Close() error {
	*s.open--
	return nil
}

func (r *recorder) State() opstate.State { return &r.state }

func (r *recorder) Fragment() (*dataflow.Fragment, error) {
	if r.state.Len() < r.old.Len() {
		return nil, errors.New("the operators are built before their state is complete")
	}
	return r.fragment, nil
}

func (r *recorder) EndPiece() error {
	rows, err := r.fragment.EndTick(1, operator.NoMarks)
	if err == nil {
		r.record("piece", rows)
	}
	return err
}

func (r *recorder) AddOutput(rows *record.Delta) error {
	r.record("output", rows)
	return r.failure
}

func (r *recorder) HasMatches(_ int, rows *record.Delta) (bool, error) {
	r.record("look up", rows)
	r.refusals--
	return r.refusals < 0, nil
}

// times returns the mapping that multiplies each old row.
func times(factor int64) inherit.Mapping {
	by := bigint(factor)
	return inherit.Mapping{Exprs: []plan.Expr{{Kind: plan.ExprCall, Func: "mul", Type: record.BigInt, Args: []plan.Expr{
		flowtest.Col(numbers, 0), {Kind: plan.ExprConst, Const: &by, Type: record.BigInt},
	}}}}
}

func TestTransferSendsEachRowOnceInItsPhase(t *testing.T) {
	r := newRecorder(t, inherit.Stage{Feeds: []inherit.Feed{{Rows: times(100), Late: true}, {Rows: times(10)}}, Output: new(times(1))})
	r.expect(t, inherit.SendingRows)
	r.expect(t, inherit.SendingLateRows, "piece[10 20]", "output[1 2]")
	r.expect(t, inherit.Done, "piece[100 200]")
	r.calls = nil
	if err := r.transfer.Step(r); err != nil || len(r.calls) > 0 || r.transfer.Phase() != inherit.Done {
		t.Errorf("a step after the end: calls %q, phase %d, error %v", r.calls, r.transfer.Phase(), err)
	}
}

func TestTransferCopiesStateInBoundedSteps(t *testing.T) {
	const entries, entryBytes = 1000, 1 << 10
	r := newRecorder(t, inherit.Stage{Kept: []inherit.Kept{{Share: &inherit.Share{}}}})
	for i := range entries {
		if err := r.old.Set(fmt.Appendf(nil, "\x00%04d", i), []byte(strings.Repeat("x", entryBytes))); err != nil {
			t.Fatal(err)
		}
	}
	for r.transfer.Phase() != inherit.Done {
		before := r.state.Len()
		if err := r.transfer.Step(r); err != nil {
			t.Fatal(err)
		}
		if copied := r.state.Len() - before; copied*entryBytes > 256<<10 {
			t.Fatalf("one step has copied %d KiB", copied)
		}
	}
	if r.state.Len() != entries {
		t.Errorf("%d entries were copied, want %d", r.state.Len(), entries)
	}
}

func TestTransferOffersRowsUntilTheirMatchesAreLookedUp(t *testing.T) {
	r := newRecorder(t, inherit.Stage{Feeds: []inherit.Feed{{Rows: times(1), LooksUp: true}}})
	r.refusals = 2
	r.expect(t, inherit.Done, "look up[1 2]", "look up[1 2]", "look up[1 2]", "piece[1 2]")
}

func TestTransferStopsAtAnError(t *testing.T) {
	r := newRecorder(t, inherit.Stage{Output: new(times(1))})
	r.failure = errors.New("the disk is full")
	if err := r.transfer.RunUntil(inherit.Done, r); !errors.Is(err, r.failure) || r.transfer.Phase() != inherit.SendingRows {
		t.Errorf("phase %d, error %v", r.transfer.Phase(), err)
	}
	if err := errors.Join(r.transfer.Close(), r.transfer.Close()); err != nil || r.openScans != 0 {
		t.Errorf("after Close: %d open scans, error %v", r.openScans, err)
	}
}
