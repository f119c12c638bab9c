package postgres

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// This file parses version 1 of the logical replication protocol, as "Logical Replication Message Formats" in PostgreSQL's manual defines it.

// The kinds of messages. A keepalive belongs to the enclosing streaming protocol.
const (
	msgKeepalive = 'k'
	msgBegin     = 'B'
	msgCommit    = 'C'
	msgRelation  = 'R'
	msgInsert    = 'I'
	msgUpdate    = 'U'
	msgDelete    = 'D'
	msgTruncate  = 'T'
)

// postgresEpoch is 2000-01-01 in Unix microseconds.
const postgresEpoch = 946_684_800_000_000

// message is reused from one parse to the next, and refers to the parsed bytes.
type message struct {
	kind      byte
	at        lsn       // Begin: the start of the commit record; Commit: its end; keepalive: the end of the decoded WAL
	xid       uint32    // Begin
	committed time.Time // Commit
	relation  *relation // Relation
	oid       uint32    // Insert, Update, Delete
	old, new  []datum   // empty if the message has no such tuple
	truncated []uint32
}

// datum is a column's value in a tuple.
type datum struct {
	text      []byte // nil for NULL
	unchanged bool   // the server omitted a TOAST value
}

// relation describes the tuples of the changes that follow it.
type relation struct {
	oid     uint32
	name    string
	full    bool // REPLICA IDENTITY FULL
	columns []relationColumn
}

type relationColumn struct {
	name     string
	identity bool
	typeOID  uint32
	mod      int32
}

// parse reads the payload of a CopyData message. It leaves kinds that a capture does not need, such as Type and Origin, unparsed.
func (m *message) parse(data []byte) error {
	r := wireReader{rest: data}
	if m.kind = r.byte(); m.kind == 'w' {
		r.take(24) // two WAL positions and the server's clock
		m.kind = r.byte()
	}
	m.old, m.new, m.truncated = m.old[:0], m.new[:0], m.truncated[:0]
	switch m.kind {
	case msgKeepalive:
		m.at = lsn(r.number(8))
	case msgBegin:
		m.at = lsn(r.number(8))
		r.take(8) // the commit time
		m.xid = uint32(r.number(4))
	case msgCommit:
		r.take(9) // flags and the start of the commit record
		m.at, m.committed = lsn(r.number(8)), time.UnixMicro(int64(r.number(8))+postgresEpoch)
	case msgRelation:
		m.relation = r.relation()
	case msgInsert, msgUpdate, msgDelete:
		m.oid = uint32(r.number(4))
		tag := r.byte()
		if tag == 'K' || tag == 'O' {
			if m.old = r.tuple(m.old); m.kind == msgDelete {
				break
			}
			tag = r.byte()
		}
		r.invalid = r.invalid || tag != 'N' || m.kind == msgDelete
		m.new = r.tuple(m.new)
	case msgTruncate:
		n := r.number(4)
		for r.byte(); n > 0 && !r.invalid; n-- {
			m.truncated = append(m.truncated, uint32(r.number(4)))
		}
	}
	if r.invalid {
		return fault.New(fault.Corrupted, "the server sent a malformed replication message of kind %q", m.kind)
	}
	return nil
}

// wireReader returns zero values once the input is invalid.
type wireReader struct {
	rest    []byte
	invalid bool
}

func (r *wireReader) take(n uint64) []byte {
	if r.invalid = r.invalid || n > uint64(len(r.rest)); r.invalid {
		return nil
	}
	taken := r.rest[:n:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *wireReader) number(size uint64) (n uint64) {
	for _, b := range r.take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (r *wireReader) byte() byte { return byte(r.number(1)) }

func (r *wireReader) string() string {
	text, rest, ok := bytes.Cut(r.rest, []byte{0})
	r.rest, r.invalid = rest, r.invalid || !ok
	return string(text)
}

func (r *wireReader) relation() *relation {
	rel := &relation{oid: uint32(r.number(4)), name: quote(r.string()) + "." + quote(r.string()), full: r.byte() == 'f'}
	for n := r.number(2); n > 0 && !r.invalid; n-- {
		rel.columns = append(rel.columns, relationColumn{identity: r.byte()&1 != 0, name: r.string(), typeOID: uint32(r.number(4)), mod: int32(r.number(4))})
	}
	return rel
}

func (r *wireReader) tuple(into []datum) []datum {
	for n := r.number(2); n > 0 && !r.invalid; n-- {
		var d datum
		switch r.byte() {
		case 't':
			d.text = r.take(r.number(4))
		case 'u':
			d.unchanged = true
		case 'n':
		default:
			r.invalid = true
		}
		into = append(into, d)
	}
	return into
}

// appendStatus appends a CopyData message with a standby status update.
func appendStatus(dst []byte, written, flushed, applied lsn, wantReply bool) []byte {
	dst = append(binary.BigEndian.AppendUint32(append(dst, 'd'), 38), 'r')
	for _, n := range []uint64{uint64(written), uint64(flushed), uint64(applied), uint64(time.Now().UnixMicro() - postgresEpoch)} {
		dst = binary.BigEndian.AppendUint64(dst, n)
	}
	if wantReply {
		return append(dst, 1)
	}
	return append(dst, 0)
}
