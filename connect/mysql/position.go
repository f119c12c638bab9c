package mysql

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// positionBytes bounds the text of a place in the log; connect.Positions has the limit, and the last key needs room too.
const positionBytes = 2000

// position is how far a source has come. While the table's rows are read for the first time the log is followed beside that: all rows up to a key are there, as
// of the same place in the log.
type position struct {
	At    string   `json:"at"`              // the place: GTIDs as the server writes them, or a spot
	After []string `json:"after,omitempty"` // the last key that was read; none: no row was
	Whole bool     `json:"whole,omitempty"` // all were
	// Prepared are XA transactions whose changes are in, and which may still be rolled back.
	Prepared []string `json:"prepared,omitempty"`
}

// String writes the position: of a table that is read to its end just the place.
func (p position) String() string {
	if p.Whole && p.At != "" && len(p.Prepared) == 0 {
		return p.At
	}
	text, err := json.Marshal(p)
	if err != nil {
		panic(err) // there are only texts
	}
	return string(text)
}

func parsePosition(text string) (p position, err error) {
	if !strings.HasPrefix(text, "{") {
		return position{At: text, Whole: true}, nil
	}
	if err = json.Unmarshal([]byte(text), &p); err != nil {
		return p, fault.Wrap(fault.Corrupted, err, "the position %q can't be read", text)
	}
	return p, nil
}

// spot is a place in the files of one server's log.
type spot struct {
	file   string
	offset uint64
}

// before tells whether the log has this spot before another. The number at the end of a file's name grows, by a digit where there is no room.
func (s spot) before(other spot) bool {
	if s.file == other.file {
		return s.offset < other.offset
	}
	if len(s.file) != len(other.file) {
		return len(s.file) < len(other.file)
	}
	return s.file < other.file
}

// on writes the spot with the server whose log it is: others have the same files with other changes.
func (s spot) on(server string) string {
	return s.file + ":" + strconv.FormatUint(s.offset, 10) + "@" + server
}

// parseSpot reads what on has written; ok is false for GTIDs.
func parseSpot(text string) (s spot, server string, ok bool) {
	text, server, ok = strings.Cut(text, "@")
	i := strings.LastIndexByte(text, ':')
	if !ok || i < 0 {
		return spot{}, "", false
	}
	offset, err := strconv.ParseUint(text[i+1:], 10, 64)
	return spot{text[:i], offset}, server, err == nil
}
