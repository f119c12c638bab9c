package reading

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
)

// TestSpill writes and reads runs, of which nothing is left, whatever a node before has left.
func TestSpill(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "sort")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "sort-1"), []byte("left"), 0o600); err != nil {
		t.Fatal(err)
	}
	free := uint64(1 << 40)
	space, err := OpenSpill(dir, func() uint64 { return free })
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the folder is %v, %v", info.Mode(), err)
	}
	s := &statementSpill{space: space}
	blocks := [][]byte{[]byte("a"), bytes.Repeat([]byte("b"), 3*spillPage), {}, []byte("c")}
	for range 2 {
		run, err := s.NewRun()
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range blocks {
			if err := run.Append(b); err != nil {
				t.Fatal(err)
			}
		}
		for i, want := range blocks {
			if got, err := run.Next(); err != nil || got == nil || !bytes.Equal(got, want) {
				t.Errorf("block %d: %d bytes, %v", i, len(got), err)
			}
		}
		if got, err := run.Next(); got != nil || err != nil {
			t.Errorf("after the last block: %d bytes, %v", len(got), err)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v is there, %v", left, err)
	}
	free = lookEvery / 2
	run, err := s.NewRun()
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if err = run.Append(make([]byte, lookEvery/8)); err != nil {
			break
		}
	}
	if fault.KindOf(err) != fault.Exhausted {
		t.Errorf("more than the disk has: %v", err)
	}
	if err := s.end(); err != nil || space.used.Load() != 0 {
		t.Errorf("%d bytes are in use at the end, %v", space.used.Load(), err)
	}
}

// TestSpillRunsShareFile writes runs in turns, and reads each of them twice. The second round must reuse the pages of the first.
func TestSpillRunsShareFile(t *testing.T) {
	space, err := OpenSpill(t.TempDir(), func() uint64 { return 1 << 40 })
	if err != nil {
		t.Fatal(err)
	}
	s := &statementSpill{space: space}
	defer s.end()
	const runs, blocks = 3, 9
	block := func(round, run, i int) []byte {
		return bytes.Repeat([]byte{byte(round), byte(run), byte(i)}, 5000*i+run)
	}
	var used [2]int64
	for round := range used {
		var open [runs]operator.SpillRun
		for r := range open {
			if open[r], err = s.NewRun(); err != nil {
				t.Fatal(err)
			}
		}
		for i := range runs * blocks {
			if err := open[i%runs].Append(block(round, i%runs, i/runs)); err != nil {
				t.Fatal(err)
			}
		}
		for r, run := range open {
			for i := range 2 * blocks {
				if i == blocks {
					run.SeekTo(0)
				}
				if got, err := run.Next(); err != nil || !bytes.Equal(got, block(round, r, i%blocks)) {
					t.Fatalf("round %d, run %d, read %d: %d bytes, %v", round, r, i, len(got), err)
				}
			}
			if err := run.Close(); err != nil {
				t.Fatal(err)
			}
		}
		used[round] = space.used.Load()
	}
	if used[0] == 0 || used[1] != used[0] {
		t.Errorf("the file had %d bytes after the first round, and %d after the second", used[0], used[1])
	}
}
