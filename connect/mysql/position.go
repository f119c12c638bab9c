package mysql

import (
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

func errPosition(text string) error {
	return fault.New(fault.Corrupted, "position %q is invalid", text)
}

// parsePosition is the inverse of position.String.
func parsePosition(text string) (p position, err error) {
	place, rest, current := strings.Cut(text, " created=")
	if !current || isLegacyProgress(text) {
		return parseLegacyPosition(text)
	}
	p, ok := parsePlace(place)
	rest, prepared, _ := strings.Cut(rest, " xa=")
	if prepared != "" {
		p.prepared = strings.Split(prepared, ",")
	}
	rest, p.gtids, p.hasGTIDs = strings.Cut(rest, " gtids=")
	created, err := strconv.ParseUint(rest, 10, 32)
	if !ok || err != nil {
		return p, errPosition(text)
	}
	p.created = uint32(created)
	return p, nil
}

// parsePlace parses "file:offset@server".
func parsePlace(text string) (p position, ok bool) {
	at := strings.LastIndexByte(text, '@')
	colon := strings.LastIndexByte(text[:max(at, 0)], ':')
	if colon < 1 {
		return p, false
	}
	offset, err := strconv.ParseUint(text[colon+1:at], 10, 64)
	return position{coordinates: coordinates{text[:colon], offset}, server: text[at+1:]}, err == nil
}
