package txn

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// claimKind classifies a fact that a change relies on or breaks, apart from the rows that it writes. Two changes conflict only if one relies on a
// fact that the other breaks.
type claimKind byte

const (
	// claimValues is the set of rows with given values in a UNIQUE constraint.
	claimValues claimKind = iota + 1
	// claimReferred is the existence of a row that a foreign key refers to.
	claimReferred
	// claimReferring is the absence of rows that refer to a key through a foreign key.
	claimReferring
	// claimTable and claimRow are the reads of a serializable transaction: a whole table, or one row.
	claimTable
	claimRow
)

// claimOf returns the hash of a fact about an object. A collision costs only a retry.
func claimOf(kind claimKind, object uint64, value []byte) uint64 {
	var d xxhash.Digest
	d.Reset()
	var head [9]byte
	head[0] = byte(kind)
	binary.BigEndian.PutUint64(head[1:], object)
	_, _ = d.Write(head[:])
	_, _ = d.Write(value)
	return d.Sum64()
}

// relyOn makes the commit fail with replica.ReasonChanged if the claim has been broken since a closed tick. The claim then holds until the
// commit.
func (c *commitSet) relyOn(claim uint64, since ids.Tick) error {
	if since == 0 {
		return fault.New(fault.Internal, "a claim has no read tick")
	}
	c.claims = append(c.claims, commits.Claim{Fact: claim, Since: since})
	return nil
}

// breaks makes the commit wait for uncommitted transactions that rely on the claim, and then break it.
func (c *commitSet) breaks(claim uint64) error {
	c.claims = append(c.claims, commits.Claim{Fact: claim, Breaks: true})
	return nil
}
