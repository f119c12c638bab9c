package txn

import (
	"cmp"
	"encoding/binary"
	"hash/maphash"

	"github.com/millrace/millrace/dataflow/operator"
)

// valueRole is what a valueSet requires of a value.
type valueRole byte

const (
	uniqueValue valueRole = 1 << iota // it must not be added again
	neededValue                       // it must also be added as a presentValue
	presentValue
)

const (
	// valueBuckets is the number of parts that are checked one at a time. Limits.BulkBytes then keeps each well below the node's memory.
	valueBuckets = 512
	// valueBlockBytes is how much of a bucket is held in memory.
	valueBlockBytes = 4 << 10
)

// valueSet checks more values than fit in memory, by dividing them into buckets on the disk. Each value belongs to a numbered constraint.
type valueSet struct {
	space   operator.Spill
	buckets [valueBuckets]struct {
		block []byte // each entry has the role, the length of the rest, the constraint and the value
		run   operator.SpillRun
	}
}

// constraintBytes is the length of a constraint's number in an entry.
const constraintBytes = 2

func (s *valueSet) add(of int, role valueRole, value string) (err error) {
	b := &s.buckets[maphash.String(fingerprintSeed, value)%valueBuckets]
	b.block = binary.AppendUvarint(append(b.block, byte(role)), uint64(constraintBytes+len(value)))
	if b.block = append(binary.BigEndian.AppendUint16(b.block, uint16(of)), value...); len(b.block) < valueBlockBytes {
		return nil
	}
	if b.run == nil {
		if b.run, err = s.space.NewRun(); err != nil {
			return err
		}
	}
	err = b.run.Append(b.block)
	b.block = b.block[:0]
	return err
}

func (s *valueSet) addAll(of int, role valueRole, values map[string]bool) error {
	for value := range values {
		if err := s.add(of, role, value); err != nil {
			return err
		}
	}
	return nil
}

// check returns the result of violation for some value that is repeated or missing, or nil if there is none.
func (s *valueSet) check(violation func(of int, value string) error) error {
	report := func(entry string) error {
		return violation(int(binary.BigEndian.Uint16([]byte(entry))), entry[constraintBytes:])
	}
	roles := map[string]valueRole{}
	read := func(block []byte) error {
		for text, at := string(block), 0; at < len(block); {
			role := valueRole(block[at])
			size, n := binary.Uvarint(block[at+1:])
			at += 1 + n + int(size)
			entry := text[at-int(size) : at]
			if roles[entry]&uniqueValue != 0 {
				return report(entry)
			}
			roles[entry] |= role
		}
		return nil
	}
	for i := range s.buckets { // equal values share a bucket, so each can be checked alone
		clear(roles)
		if err := cmp.Or(eachBlock(s.buckets[i].run, read), read(s.buckets[i].block)); err != nil {
			return err
		}
		// A needed value may precede its presentValue, so it is missing only once the whole bucket has been read.
		for entry, role := range roles {
			if role == neededValue {
				return report(entry)
			}
		}
	}
	return nil
}
