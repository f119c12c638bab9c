package txn

import "github.com/millrace/millrace/dataflow/operator"

// spoolMemory is how many bytes a spool holds before it uses the disk.
const spoolMemory = 2 << 20

// spool is a sequence of blocks that is written once, and can then be read any number of times.
type spool struct {
	space operator.Spill
	end   func() error // frees the space
	bytes int64
	first [][]byte
	rest  operator.SpillRun // nil while all blocks are in memory
}

// add appends a block, which it may retain.
func (s *spool) add(block []byte) (err error) {
	if s.bytes += int64(len(block)); s.bytes <= spoolMemory {
		s.first = append(s.first, block)
		return nil
	}
	if s.rest == nil {
		if s.rest, err = s.space.NewRun(); err != nil {
			return err
		}
	}
	return s.rest.Append(block)
}

// each visits the blocks in order. A block is valid only during the call.
func (s *spool) each(visit func(block []byte) error) error {
	for _, block := range s.first {
		if err := visit(block); err != nil {
			return err
		}
	}
	return eachBlock(s.rest, visit)
}

// eachBlock reads a run, which may be nil, from its start.
func eachBlock(run operator.SpillRun, visit func(block []byte) error) error {
	if run == nil {
		return nil
	}
	for run.SeekTo(0); ; {
		block, err := run.Next()
		if err != nil || block == nil {
			return err
		}
		if err := visit(block); err != nil {
			return err
		}
	}
}
