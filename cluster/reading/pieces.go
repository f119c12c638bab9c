package reading

import (
	"math"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// pieceBytes is what a message from one node to another carries of rows or records. The rest goes into the next: whatever
// their size, no message nears --max-message, which may be another one there.
const pieceBytes = 1 << 20

// SendDelta sends rows, in deltas of about pieceBytes; a row that is larger goes in several pieces.
func SendDelta(d *record.Delta, send func(piece []byte, more bool) error) error {
	return d.Pieces(pieceBytes, func(d *record.Delta) error { return SendPieces(record.MarshalDelta(nil, d), send) })
}

// SendPieces sends b in order; more says that it isn't all yet.
func SendPieces(b []byte, send func(piece []byte, more bool) error) error {
	for len(b) > pieceBytes {
		if err := send(b[:pieceBytes:pieceBytes], true); err != nil {
			return err
		}
		b = b[pieceBytes:]
	}
	return send(b, false)
}

// Pieces puts together what sendPieces sent.
type Pieces struct{ whole []byte }

// Add returns all of it with the last piece, and false before.
func (p *Pieces) Add(b []byte, more bool) ([]byte, bool, error) {
	if len(p.whole)+len(b) > math.MaxInt32 { // no delta has more
		return nil, false, fault.New(fault.Corrupted, "a node sent a row or record of more than %d bytes", math.MaxInt32)
	}
	switch {
	case more:
		p.whole = append(p.whole, b...)
		return nil, false, nil
	case len(p.whole) > 0:
		b = append(p.whole, b...)
		p.whole = nil // the rows are used in place
	}
	return b, true, nil
}
