package mysql

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// maxGTIDBytes bounds the GTID set in a position, so that the position stays within the node's limit. A longer set is omitted, which only prevents failover.
const maxGTIDBytes = 1800

// coordinates identify a place in one server's binary log.
type coordinates struct {
	file   string
	offset uint64
}

// sequence returns the number at the end of the file's name.
func (c coordinates) sequence() uint64 {
	n, _ := strconv.ParseUint(c.file[strings.LastIndexByte(c.file, '.')+1:], 10, 64) // 0 for the zero value
	return n
}

func (c coordinates) before(other coordinates) bool {
	if c.file == other.file {
		return c.offset < other.offset
	}
	return c.sequence() < other.sequence()
}

func (c coordinates) String() string { return c.file + ":" + strconv.FormatUint(c.offset, 10) }

// position is a place between two transactions. The coordinates order the positions of one server. The GTIDs find the same place on another server.
type position struct {
	coordinates
	server   string
	created  uint32 // of the file, in Unix seconds; it detects a log that was reset. 0 if unknown
	gtids    string
	hasGTIDs bool     // the empty set is a valid position
	prepared []string // digests of the XA transactions that were prepared before this place and had not ended
}

func (p position) String() string {
	text := fmt.Sprintf("%s@%s created=%d", p.coordinates, p.server, p.created)
	if p.hasGTIDs && len(p.gtids) <= maxGTIDBytes {
		text += " gtids=" + p.gtids
	}
	if len(p.prepared) > 0 {
		text += " xa=" + strings.Join(p.prepared, ",")
	}
	return text
}

// legacyProgress holds the parts of a position of release bf9dab99 that now belong to a table's state.
type legacyProgress struct {
	At       string   `json:"at"`
	After    []string `json:"after"`    // the last key of an unfinished snapshot
	Whole    bool     `json:"whole"`    // the snapshot is complete
	Prepared []string `json:"prepared"` // XA transactions whose changes were applied when they were prepared
}

// parsePosition also reads the positions of release bf9dab99: a GTID set, "file:offset@server", or a legacyProgress that contains either.
func parsePosition(text string) (p position, legacy legacyProgress, err error) {
	legacy = legacyProgress{At: text, Whole: true}
	if strings.HasPrefix(text, "{") {
		legacy = legacyProgress{}
		if err = json.Unmarshal([]byte(text), &legacy); err != nil {
			return p, legacy, fault.Wrap(fault.Corrupted, err, "position %q is invalid", text)
		}
	}
	place, rest, current := strings.Cut(legacy.At, " created=")
	at := strings.LastIndexByte(place, '@')
	if at < 0 {
		return position{gtids: place, hasGTIDs: true}, legacy, nil
	}
	colon := strings.LastIndexByte(place[:at], ':')
	if p.offset, err = strconv.ParseUint(place[colon+1:at], 10, 64); err != nil || colon < 1 {
		return p, legacy, fault.New(fault.Corrupted, "position %q is invalid", text)
	}
	p.file, p.server = place[:colon], place[at+1:]
	if !current {
		return p, legacy, nil
	}
	rest, prepared, _ := strings.Cut(rest, " xa=")
	if prepared != "" {
		p.prepared = strings.Split(prepared, ",")
	}
	rest, p.gtids, p.hasGTIDs = strings.Cut(rest, " gtids=")
	created, err := strconv.ParseUint(rest, 10, 32)
	if err != nil {
		return p, legacy, fault.Wrap(fault.Corrupted, err, "position %q is invalid", text)
	}
	p.created = uint32(created)
	return p, legacy, nil
}
