package agent

import (
	"cmp"
	"path/filepath"
)

// Releases up to 0.2.0 stored a file's position under the file's ID, and without an Origin. The first scan migrates such positions.

// legacyPosition has the fields of such a position that are no longer written.
type legacyPosition struct {
	Head  mark  `json:"head,omitzero"`   // of the file's first bytes
	Since int64 `json:"since,omitempty"` // when the file was first followed, in Unix nanoseconds
	Done  bool  `json:"done,omitempty"`  // the file was renamed and had been idle
}

// migratePosition completes a position that has no Origin. It leaves others unchanged.
func (t *tracked) migratePosition() {
	if t.legacy = t.Origin == ""; t.legacy {
		t.ID, t.Origin = t.key, resolve(t.Path)
		t.Location = t.Origin
	}
}

// sharedHead is filePosition.sharedPrefix for a position without a Prefix.
func (p *legacyPosition) sharedHead(c *content) (int, error) {
	head, err := c.readAt(make([]byte, p.Head.Size), 0)
	if err != nil || markOf(head) != p.Head {
		return 0, err
	}
	return len(head), nil
}

// confirmLegacyPositions ends the migration of the positions that the scan has kept.
func (s *scan) confirmLegacyPositions() {
	for _, t := range s.legacy {
		if s.tracked[t.key] != nil {
			t.legacy, t.Since, t.Done = false, 0, false
			s.touch(t)
		}
	}
}

// missedByEarlierRelease reports whether a file was written after such a release began to follow the input. Those releases stored a position only
// together with a line, and did not record their first scan.
func (s *scan) missedByEarlierRelease(c *candidate, t *tracked) bool {
	var input, log int64 // the earliest Since of the input, and of this log
	for _, other := range s.legacy {
		input = min(cmp.Or(input, other.Since), other.Since)
		if other.Path == t.Path {
			log = min(cmp.Or(log, other.Since), other.Since)
		}
	}
	written := t.Modified
	if !c.selected() && (log == 0 || filepath.Dir(c.path) != resolve(filepath.Dir(t.Path))) {
		// They discarded the positions of rotated files behind symbolic links, so only a file that was created later is certainly unread.
		written = cmp.Or(t.Born, t.Modified)
	}
	return input != 0 && written > cmp.Or(log, input)
}

// adoptedByMistake reports whether such a release took an independent log, such as app-2.log, for a rotated file of app.log.
func (s *scan) adoptedByMistake(t *tracked, c *candidate) bool {
	style, _ := rotationOf(t.Origin, c.path)
	return style == infixed && !c.selected() && (t.Done || s.excluded(c, t.Path))
}
