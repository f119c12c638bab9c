package postgres

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// lsn is a position in the server's write-ahead log.
type lsn uint64

func (l lsn) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

func parseLSN(text string) (lsn, error) {
	high, low, _ := strings.Cut(text, "/")
	h, highErr := strconv.ParseUint(high, 16, 32)
	l, lowErr := strconv.ParseUint(low, 16, 32)
	if highErr != nil || lowErr != nil {
		return 0, fault.New(fault.Corrupted, "%q is not a WAL position", text)
	}
	return lsn(h<<32 | l), nil
}

// snapshotSuffix marks the position of a table whose snapshot is unfinished.
const snapshotSuffix = " (snapshot)"

// position says that a table has every transaction whose commit record starts before At.
type position struct {
	At lsn
	legacySnapshot

	partial bool // the snapshot is unfinished
}

// parsePosition accepts the empty text, whose LSN is 0.
func parsePosition(text string) (p position, err error) {
	switch {
	case text == "":
	case text[0] == '{':
		return parseLegacyPosition(text)
	default:
		text, p.partial = strings.CutSuffix(text, snapshotSuffix)
		p.At, err = parseLSN(text)
	}
	return p, err
}

// state is what the node stores for a table, atomically with its rows and its position.
type state struct {
	OwnsSlot bool      `json:"owns_slot,omitempty"` // Millrace created the slot
	Synced   bool      `json:"synced,omitempty"`    // the table has been complete before
	Server   history   `json:"server,omitzero"`     // the WAL to which the position refers
	Layout   *layout   `json:"layout,omitempty"`    // the upstream definition that was last accepted
	Snapshot *progress `json:"snapshot,omitempty"`  // nil unless a snapshot is due or unfinished
}

// progress describes an unfinished snapshot. Among the rows that it has passed, those that have not changed since the table's position are correct.
type progress struct {
	Started bool     `json:"started,omitempty"` // some rows have been copied
	Done    []uint32 `json:"done,omitempty"`    // the partitions that have been copied
	Leaf    uint32   `json:"leaf,omitempty"`    // the partition that is being copied
	Block   uint32   `json:"block,omitempty"`   // the first heap page that has not been copied completely

	// These continue a legacySnapshot, which the node does not know as a snapshot.
	Inherited bool     `json:"inherited,omitempty"`
	After     []string `json:"after,omitempty"`  // the rows up to this key have been copied
	Copied    bool     `json:"copied,omitempty"` // all rows have been copied
}

func (s *state) String() string {
	text, err := json.Marshal(s)
	if err != nil {
		panic(err) // a state consists of strings, numbers and booleans
	}
	return string(text)
}

// restore returns the position and state of a table.
func restore(t connect.CapturedTable) (lsn, state, error) {
	var s state
	p, err := parsePosition(t.Position)
	if err != nil {
		return 0, s, err
	}
	switch {
	case t.State != "":
		if err := json.Unmarshal([]byte(t.State), &s); err != nil {
			return 0, s, fault.Wrap(fault.Corrupted, err, "the stored state of table %s is invalid", quote(t.Name))
		}
	case p.At != 0:
		s = legacyState(p)
	}
	if p.At == 0 {
		s.Snapshot = &progress{}
	}
	return p.At, s, nil
}
