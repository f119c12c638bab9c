package agent

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/charset"
)

const (
	// clockLag is how far the times of files, which follow the kernel's tick, may be behind the clock.
	clockLag = 10 * time.Millisecond
	// copyLag is how much later than the last write to its original a copy may have been completed.
	copyLag = 2 * time.Second
	// independentAfter is how long a selected file such as app-2.log may equal the start of app.log before it counts as a log of its own.
	independentAfter = 5 * time.Second
	// maxPartialLine bounds the search for the start of an unterminated last line.
	maxPartialLine = 64 << 10
)

// verdict is what a scan does with a file that has no position.
type verdict int

const (
	readAll     verdict = iota
	skipHistory         // the lines predate the first scan
	skipCopy            // the lines have been read from another file
	undecided           // a later scan looks at the file again
)

// logOf returns the log from which c was rotated, judging by its name.
func (s *scan) logOf(c *candidate) (logName, rotationStyle) {
	var best logName
	bestStyle := notRotated
	for _, log := range s.logs[logKey{filepath.Dir(c.path), family(c.path)}] {
		style, label := rotationOf(log.origin, c.path)
		if style == notRotated || style == infixed && !c.selected() && !s.usesInfix(log, label) {
			continue
		}
		// app-2.log.1 belongs to app-2.log rather than to app.log.
		if bestStyle == notRotated || style < bestStyle {
			best, bestStyle = log, style
		}
	}
	return best, bestStyle
}

// usesInfix reports whether a label before the extension indicates rotation: it is a date, or the log is known to be rotated to such names.
func (s *scan) usesInfix(log logName, label string) bool {
	return datedLabel.MatchString(label) || slices.ContainsFunc(s.kin[family(log.origin)], func(t *tracked) bool {
		style, other := rotationOf(t.Origin, t.Location)
		return t.Origin == log.origin && style == infixed && digitRun.ReplaceAllString(other, "0") == digitRun.ReplaceAllString(label, "0")
	})
}

// admit starts to track a file without a position if it is selected, or is a generation of a log that was rotated before any scan saw it.
func (s *scan) admit(c *candidate) {
	log, style := s.logOf(c)
	if !c.selected() && (style == notRotated || s.excluded(c, log.path)) {
		return
	}
	t := &tracked{key: fileKeyPrefix + rand.Text()}
	t.Path, t.Origin, t.ID, t.Born, t.Modified = log.path, log.origin, c.id, birthTime(c), c.info.ModTime().UnixNano()
	if c.selected() {
		if t.Path = c.names[0]; style != suffixed {
			t.Origin = c.path
		}
	}
	v := s.judgeAge(c, t)
	if v == undecided {
		return
	}
	if len(s.tracked) >= maxTrackedFiles {
		s.warn(c.id, c.path, fmt.Errorf("the input already follows %d files; use patterns that match fewer", maxTrackedFiles))
		return
	}
	src := s.openCandidate(c)
	switch {
	case src == nil && v == skipHistory:
		t.Offset = c.info.Size() // the history must not be sent when the file becomes readable
	case src == nil:
		return
	case !s.place(t, c, src, v, style):
		src.close()
		return
	case t.finished():
		src.close()
	default:
		s.resume(t, c, src)
	}
	s.tracked[t.key] = t
	s.kin[family(t.Origin)] = append(s.kin[family(t.Origin)], t)
	s.own(t, c)
	s.touch(t)
}

// judgeAge decides by the times of the first scan and of the file whether its lines are wanted.
func (s *scan) judgeAge(c *candidate, t *tracked) verdict {
	first := int64(0)
	for _, pattern := range s.Paths {
		if state, ok := s.patterns[pattern]; ok && match(pattern, t.Path) && (first == 0 || state.FirstScan < first) {
			first = state.FirstScan
		}
	}
	switch {
	case isGzip(c.path) && (first == 0 || t.Modified <= first):
		return undecided
	case first != 0 && !c.selected() && t.Modified < first-int64(clockLag):
		return undecided
	case first != 0, c.selected() && s.From != "end", s.missedByEarlierRelease(c, t):
		return readAll
	}
	return skipHistory
}

// place sets the offset from which t is read. It returns false if that cannot be decided yet.
func (s *scan) place(t *tracked, c *candidate, src *content, v verdict, style rotationStyle) bool {
	if s.fail(c, t.identify(src)) {
		return false
	}
	if !t.identified() {
		return style == notRotated // an empty file with a rotated name may become a copy
	}
	if v == readAll {
		v = s.judgeContent(c, src)
	}
	if v == readAll || v == undecided {
		return v == readAll
	}
	size, err := src.size()
	if err == nil && v == skipHistory && c.selected() && style != suffixed {
		size, err = lastLineEnd(src, t, size, s.encoding)
	}
	if s.fail(c, err) {
		return false
	}
	tail, err := src.before(size)
	t.Offset, t.Tail, t.Copy = size, markOf(tail), v == skipCopy && (style != notRotated || !c.selected())
	if src.gzip != nil {
		t.FinalSize = c.info.Size()
	}
	return !s.fail(c, err)
}

// lastLineEnd returns the offset after the last complete line, so that a line that is being written is not sent as a fragment.
func lastLineEnd(src *content, t *tracked, size int64, stated charset.Encoding) (int64, error) {
	from := max(t.Start, size-maxPartialLine)
	if e, _ := charset.Of(t.Prefix, stated); size <= from || string(e.Newline()) != "\n" {
		return size, nil
	}
	tail, err := src.readAt(make([]byte, size-from), from)
	if i := bytes.LastIndexByte(tail, '\n'); i >= 0 || from == t.Start {
		return from + int64(i) + 1, err
	}
	return size, err
}

// judgeContent decides whether a file has lines of its own, or duplicates a file that is or was tracked.
func (s *scan) judgeContent(c *candidate, src *content) verdict {
	result := readAll
	for _, t := range s.kin[family(c.path)] {
		var v verdict
		var err error
		if t.orphaned() || isGzip(t.Location) {
			v, err = s.compareWithPosition(c, src, t)
		} else {
			v, err = s.compareWithFile(c, src, t)
		}
		switch {
		case s.fail(c, err):
			return undecided
		case v == skipCopy:
			return v
		case v == undecided:
			result = v
		}
	}
	return result
}

// compareWithPosition judges c against content that can no longer be compared byte by byte. A copy is shorter than the position if the agent read lines
// that were written between the copying and the truncation.
func (s *scan) compareWithPosition(c *candidate, src *content, t *tracked) (verdict, error) {
	if !s.mayHold(c, t) || !t.orphaned() && c.path == t.Origin {
		return readAll, nil
	}
	if shared, err := t.sharedPrefix(src); err != nil || shared == 0 {
		return readAll, err
	}
	if !t.orphaned() && !t.finished() {
		return undecided, nil
	}
	size, err := src.size()
	if err != nil || size > t.Offset {
		return readAll, err
	}
	if size == t.Offset {
		if _, same, err := t.continuesIn(src); err != nil || !same {
			return readAll, err
		}
		return skipCopy, nil
	}
	lag := copyLag
	if c.path == t.Origin || t.finished() {
		lag = -clockLag // a new generation with the same header is more likely than a copy
	}
	if c.info.ModTime().UnixNano() > t.Modified+int64(lag) {
		return readAll, nil
	}
	return skipCopy, nil
}

// compareWithFile judges c against the file of t. An uncompressed copy stays undecided while its original exists: it may still be growing, and t moves to it
// if the original is truncated.
func (s *scan) compareWithFile(c *candidate, src *content, t *tracked) (verdict, error) {
	style, label := rotationOf(t.Origin, c.path)
	if !(nearby(c, t) && (style != notRotated || isGzip(c.path)) || t.deleted && s.mayHold(c, t)) {
		return readAll, nil
	}
	if shared, err := t.sharedPrefix(src); err != nil || shared == 0 && t.identified() {
		return readAll, err
	}
	original := t.src
	if original == nil {
		if original = s.openCandidate(s.byID[t.ID]); original == nil {
			return undecided, nil
		}
		defer original.close()
	}
	size, err := src.size()
	if err != nil {
		return undecided, err
	}
	length, err := original.size()
	if err != nil {
		return undecided, err
	}
	common := size
	if t.deleted {
		common = min(size, length) // t moves to a longer copy when it has read its own file
	}
	same, err := sameBefore(src, original, common)
	independent := style == infixed && !datedLabel.MatchString(label) && c.selected() && !t.deleted && s.began.Sub(c.info.ModTime()) > independentAfter
	switch {
	case err != nil:
		return undecided, err
	case same && src.gzip != nil && size <= t.Offset:
		return skipCopy, nil
	case same && common > 0 && !independent:
		return undecided, nil
	}
	// The difference proves nothing if the original was truncated during this scan, so this check must come after the comparison.
	if intact, err := t.intactIn(original); err != nil || !intact {
		return undecided, err
	}
	return readAll, nil
}

func sameBefore(a, b *content, offset int64) (bool, error) {
	x, err := a.before(offset)
	if err != nil {
		return false, err
	}
	y, err := b.before(offset)
	return bytes.Equal(x, y), err
}
