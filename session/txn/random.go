package txn

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"

	"github.com/millrace/millrace/record"
)

// newSeed returns the seed for the random values of one statement.
func newSeed() []byte {
	seed := make([]byte, 16)
	rand.Read(seed) //nolint:errcheck // it never fails
	return seed
}

// randomize fills the NULLs in the random UUID columns of an INSERT. The values depend only on the seed and the row's position, so they survive a
// retry.
func (c *changeStatement) randomize(rows *record.Delta) *record.Delta {
	out := &record.Delta{N: rows.N, Weights: rows.Weights, Cols: append([]record.Column{}, rows.Cols...)}
	for _, at := range c.ch.Random {
		out.Cols[at] = record.NewColumn(record.UUID, rows.N)
		for i := range rows.N {
			if !rows.Cols[at].Null(i) {
				out.Cols[at].AppendFrom(&rows.Cols[at], i)
				continue
			}
			out.Cols[at].AppendValue(record.Value{Type: record.UUID, Bytes: randomUUID(c.seed, at, i)})
		}
	}
	return out
}

// randomUUID returns a UUID of version 4 (RFC 9562).
func randomUUID(seed []byte, column, row int) []byte {
	text := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(append([]byte{}, seed...), uint64(column)), uint64(row))
	sum := sha256.Sum256(text)
	id := sum[:16]
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id
}
