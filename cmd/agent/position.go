package agent

import (
	"bytes"

	"github.com/millrace/millrace/record/formats"
)

// markBytes is the number of bytes, at the start of a file and before its position, by which the agent recognizes the content.
const markBytes = 256

// Prefixes of the keys under which a file input stores its state in the queue.
const (
	fileKeyPrefix    = "file "
	patternKeyPrefix = "files "
)

// patternState is stored for each path pattern by its first scan. Its presence means that from = "end" no longer applies.
type patternState struct {
	FirstScan int64 `json:"first_scan"` // Unix nanoseconds
}

// filePosition is the stored state of one generation of a log: how far it has been queued, and how to recognize it.
type filePosition struct {
	Path     string `json:"path"`               // the path that matched a pattern
	Origin   string `json:"origin,omitempty"`   // the log's name before rotation, absolute and without symbolic links
	Location string `json:"location,omitempty"` // where the file was last seen, in the same form

	ID       string `json:"id,omitempty"`       // see fileID
	Born     int64  `json:"born,omitempty"`     // the file's creation time in Unix nanoseconds; 0 if unknown
	Detached bool   `json:"detached,omitempty"` // the file with this ID no longer has the content

	Start    int64  `json:"start,omitempty"`    // the offset of Prefix
	Prefix   []byte `json:"prefix,omitempty"`   // the first bytes of the data; empty until there is data
	Offset   int64  `json:"offset"`             // everything before it has been queued
	Tail     mark   `json:"tail"`               // of the bytes before Offset
	Modified int64  `json:"modified,omitempty"` // the file's modification time at the last read, in Unix nanoseconds

	Copy      bool  `json:"copy,omitempty"`       // the file duplicates lines that were read from another file
	FinalSize int64 `json:"final_size,omitempty"` // the size on disk of a compressed file that has been read to its end

	legacyPosition
}

// mark is a checksum of some bytes.
type mark struct {
	Size int    `json:"size"`
	Sum  uint32 `json:"sum"`
}

func markOf(b []byte) mark { return mark{len(b), formats.Checksum(b)} }

func (p *filePosition) finished() bool { return p.FinalSize > 0 }

// identified reports whether anything is known about the content.
func (p *filePosition) identified() bool { return len(p.Prefix) > 0 || p.Head.Size > 0 }

// sharedPrefix compares the start of c with the position's. It returns the number of bytes compared, or 0 if they differ.
func (p *filePosition) sharedPrefix(c *content) (int, error) {
	if len(p.Prefix) == 0 {
		return p.sharedHead(c)
	}
	head, err := c.readAt(make([]byte, len(p.Prefix)), p.Start)
	if err != nil || !bytes.HasPrefix(p.Prefix, head) {
		return 0, err
	}
	return len(head), nil
}
