package agent

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// A position is forgotten when its content has been missing for forgetScans scans and for forgetAfter. One scan can miss a file that is being renamed.
	forgetScans = 3
	forgetAfter = 2 * time.Second
	// unreachableFor replaces forgetAfter when the content may exist where the agent cannot look, such as on a file system that is not mounted.
	unreachableFor = 24 * time.Hour
)

// scan is one reconciliation of the positions with the files that exist.
type scan struct {
	*files
	listing
	began     time.Time
	owners    map[string]*tracked   // by file ID
	kin       map[string][]*tracked // by the family of Origin
	legacy    []*tracked            // see legacy.go
	uncertain map[*tracked]bool     // the orphans that an unreadable file may continue
}

// scan finds the file of each position, starts to track new files, and forgets the files that no longer exist.
func (in *files) scan(ctx context.Context) {
	s := &scan{files: in, listing: newListing(), began: in.now(), owners: map[string]*tracked{}, kin: map[string][]*tracked{}, uncertain: map[*tracked]bool{}}
	all := slices.SortedFunc(maps.Values(in.tracked), func(a, b *tracked) int {
		// The position that has read the most has the strongest claim to a copy.
		return cmp.Or(cmp.Compare(b.Offset, a.Offset), cmp.Compare(a.key, b.key))
	})
	s.list(all)
	for _, t := range all {
		s.kin[family(t.Origin)] = append(s.kin[family(t.Origin)], t)
		if t.legacy {
			s.legacy = append(s.legacy, t)
		}
		if !t.Detached {
			s.locate(t)
		}
	}
	unknown := map[string][]*candidate{}
	for _, c := range s.unowned() {
		unknown[family(c.path)] = append(unknown[family(c.path)], c)
	}
	for _, t := range all {
		if (t.orphaned() || t.deleted) && t.identified() && !t.Copy {
			s.findCopy(t, unknown[family(t.Origin)])
		}
		if t.Detached { // no copy completes the text that the cutter holds
			in.emit(ctx, t, (*cutter).finish)
			in.close(t)
		}
	}
	for _, c := range s.unowned() {
		s.admit(c)
	}
	for _, t := range all {
		s.expire(t)
	}
	maps.DeleteFunc(in.warned, func(id, _ string) bool { return s.byID[id] == nil })
	s.commit(ctx)
}

func (s *scan) list(all []*tracked) {
	for _, path := range s.matching() {
		if !s.yields(path) {
			s.addSelected(path)
		}
	}
	var lost []string
	for _, t := range all {
		s.addLog(t.Origin, t.Path)
		if dir := filepath.Dir(t.Location); filepath.Dir(dir) == filepath.Dir(t.Origin) && !t.live {
			s.addLog(filepath.Join(dir, filepath.Base(t.Origin)), t.Path) // rotation uses this subdirectory
		}
		if !t.Detached && s.byID[t.ID] == nil {
			s.add(t.Location)
		}
		if t.src != nil && s.byID[t.ID] == nil {
			s.add(currentPath(t.src.f))
		}
		if t.Detached || s.byID[t.ID] == nil {
			lost = append(lost, t.Origin, t.Location)
		}
	}
	s.addNeighbors(lost)
}

// unowned returns the files without a position. Logs come before their rotated files, and larger files before smaller ones, so that an original precedes its copies.
func (s *scan) unowned() []*candidate {
	var found []*candidate
	rotated := map[*candidate]bool{}
	for _, c := range s.byID {
		if s.owners[c.id] == nil {
			_, style := s.logOf(c)
			found, rotated[c] = append(found, c), style != notRotated
		}
	}
	slices.SortFunc(found, func(a, b *candidate) int {
		return cmp.Or(falseFirst(rotated[a], rotated[b]), cmp.Compare(b.info.Size(), a.info.Size()), cmp.Compare(a.path, b.path))
	})
	return found
}

// locate checks whether the file with t's ID still holds t's content, and opens it if there may be more to read.
func (s *scan) locate(t *tracked) {
	c := s.byID[t.ID]
	switch {
	case c == nil && t.src == nil:
		t.missed++
		return
	case c == nil: // reading detects the truncation of an open file
		if info, err := t.src.f.Stat(); err == nil && isUnlinked(info) && !t.deleted {
			t.deleted, t.active = true, s.began
		}
		s.setLive(t, false)
		s.owners[t.ID] = t
		return
	case t.src == nil && t.stamp != stampOf(c.info) && !s.reopen(t, c):
		s.detach(t)
		return
	case c.failed: // it may be another file with a reused inode, so t must not adopt its names
		s.owners[c.id], t.missed, t.missing = t, 0, time.Time{}
		return
	}
	s.own(t, c)
}

// reopen opens the closed file of t. It returns false if the file has other content, because it was truncated or its inode was reused.
func (s *scan) reopen(t *tracked, c *candidate) bool {
	born := birthTime(c)
	switch {
	case t.Born != 0 && born != 0 && born != t.Born:
		return false
	case t.finished() && (!isGzip(c.path) || c.info.Size() != t.FinalSize):
		return false
	case !t.identified() && !c.selected() && (t.Born == 0 || isGzip(c.path)):
		return false // nothing shows that this is the same file
	case t.legacy && s.adoptedByMistake(t, c):
		return false
	}
	src := s.openCandidate(c)
	if src == nil {
		return true // a later scan decides
	}
	if t.finished() { // checking the end would decompress the whole file at every start
		defer src.close()
		shared, err := t.sharedPrefix(src)
		if err == nil && shared > 0 {
			t.stamp = stampOf(c.info)
		}
		return s.fail(c, err) || shared > 0
	}
	intact, err := t.intactIn(src)
	if err != nil || !intact {
		src.close()
		return s.fail(c, err)
	}
	if t.Born == 0 && born != 0 {
		t.Born = born
		s.touch(t)
	}
	if len(t.Prefix) == 0 && t.Offset > 0 && t.identify(src) == nil { // an error recurs when the file is read
		s.touch(t)
	}
	s.resume(t, c, src)
	return true
}

// resume gives t its open file, unless that has nothing to read and is unlikely to grow.
func (s *scan) resume(t *tracked, c *candidate, src *content) {
	if t.src == nil && src.gzip == nil && c.info.Size() == t.Offset && (!c.selected() || s.open >= crowded) {
		src.close()
		t.stamp = stampOf(c.info)
		return
	}
	s.attach(t, src)
}

// excluded reports whether the configuration rules out a file that lies next to the log with a selected path.
func (s *scan) excluded(c *candidate, logPath string) bool {
	// Patterns may be relative or lead through symbolic links, so they are also applied to the name as seen from the log's path.
	alias := filepath.Join(filepath.Dir(logPath), filepath.Base(c.path))
	return !c.selected() && (s.excludes(c.path) || s.excludes(alias) || s.yields(alias))
}

// own records that c is the file of t.
func (s *scan) own(t *tracked, c *candidate) {
	s.owners[c.id], t.missed, t.missing = t, 0, time.Time{}
	path, origin := t.Path, t.Origin
	if c.selected() {
		if !slices.Contains(c.names, path) {
			path = c.names[0]
		}
		if style, _ := rotationOf(origin, c.path); style == notRotated {
			origin = c.path
		}
	}
	if t.Path != path || t.Origin != origin || t.Location != c.path {
		t.Path, t.Origin, t.Location = path, origin, c.path
		s.touch(t)
	}
	s.setLive(t, c.selected() && c.path == origin)
}

func (s *scan) setLive(t *tracked, live bool) {
	if t.live && !live {
		t.active = s.began // the writer gets time to complete its line
	}
	t.live = live
}

// findCopy moves t to another file that holds its content: the copy of copytruncate, a compressed file, or the same file with a new inode.
func (s *scan) findCopy(t *tracked, unknown []*candidate) {
	rank := func(c *candidate) int {
		switch {
		case isGzip(c.path): // the log was rotated, so a file at its path merely begins with the same header
			return 0
		case c.path == t.Location: // another file with this content is then a copy
			return 1
		case c.path != t.Origin:
			return 2
		}
		return 3
	}
	for _, c := range slices.SortedStableFunc(slices.Values(unknown), func(a, b *candidate) int { return rank(a) - rank(b) }) {
		if s.owners[c.id] == nil && s.mayHold(c, t) && s.moveTo(t, c) {
			return
		}
	}
}

// mayHold reports whether the name of c allows it to hold the content of t.
func (s *scan) mayHold(c *candidate, t *tracked) bool {
	if c.id == t.ID && cmp.Or(birthTime(c), t.Born) == t.Born {
		return false // this is the file that was truncated
	}
	if c.path == t.Location || slices.Contains(c.names, t.Path) {
		return true
	}
	if !nearby(c, t) {
		return false
	}
	style, label := rotationOf(t.Origin, c.path)
	if style == infixed && !isGzip(c.path) {
		// app-2.log is more likely another log than a copy of app.log, unless app.log still exists as it does after copytruncate.
		_, err := os.Lstat(t.Origin)
		return (err == nil || datedLabel.MatchString(label)) && !s.excluded(c, t.Path)
	}
	return style == suffixed || isGzip(c.path)
}

// nearby reports whether c is in a directory where rotation may put the content of t.
func nearby(c *candidate, t *tracked) bool {
	dir, home := filepath.Dir(c.path), filepath.Dir(t.Origin)
	return dir == home || filepath.Dir(dir) == home || dir == filepath.Dir(t.Location)
}

// moveTo makes c the file of t if it holds everything that t has read.
func (s *scan) moveTo(t *tracked, c *candidate) bool {
	if t.deleted {
		// The open file is at least as good as a copy, unless the copy has outgrown it.
		if size, err := t.src.size(); err != nil || isGzip(c.path) || size != t.readOffset() || size >= c.info.Size() {
			return false
		}
	}
	src := s.openCandidate(c)
	if src == nil {
		s.uncertain[t] = true
		return false
	}
	shared, ok, err := t.continuesIn(src)
	if s.fail(c, err) || !ok {
		src.close()
		return false
	}
	t.Prefix = t.Prefix[:min(shared, len(t.Prefix))]
	t.ID, t.Born, t.Detached, t.FinalSize, t.Modified = c.id, birthTime(c), false, 0, max(t.Modified, c.info.ModTime().UnixNano())
	s.attach(t, src)
	s.own(t, c)
	s.touch(t)
	return true
}

// openCandidate returns nil if the file cannot be opened, or if this scan has already failed to read it.
func (s *scan) openCandidate(c *candidate) *content {
	if c.failed {
		return nil
	}
	src, err := openContent(c.path, c.id)
	s.fail(c, err)
	return src
}

// fail records an error in reading c, and reports whether there was one.
func (s *scan) fail(c *candidate, err error) bool {
	if err != nil {
		c.failed = true
		s.warn(c.id, c.path, err)
	}
	return err != nil
}

// expire forgets t if its content no longer exists.
func (s *scan) expire(t *tracked) {
	if !t.orphaned() {
		return
	}
	if t.Detached {
		t.missed++
	}
	if t.missing.IsZero() {
		t.missing = s.began
	}
	after := forgetAfter
	if s.uncertain[t] || s.unreadable[filepath.Dir(t.Location)] || !t.Detached && unmounted(t) {
		after = unreachableFor
	}
	if t.missed >= forgetScans && s.began.Sub(t.missing) >= after {
		if after == unreachableFor {
			s.log.Warn("forgetting the position of a file that has been unreachable for a day; if it returns, its lines may be sent again", "path", t.Location)
		} else if t.mayHaveUnread() {
			s.log.Warn("a file was deleted, truncated or moved out of reach before the agent had seen its end; any lines after the offset are lost", "path", t.Location, "offset", t.Offset)
		}
		delete(s.tracked, t.key)
		s.changed[t.key] = nil
	}
}

// unmounted reports whether the closest existing directory above t's file is on another device than the file was.
func unmounted(t *tracked) bool {
	device, _, ok := strings.Cut(t.ID, ":")
	for path := t.Location; ok && path != filepath.Dir(path); {
		path = filepath.Dir(path)
		if info, err := os.Stat(path); err == nil {
			return !strings.HasPrefix(fileID(path, info), device+":")
		}
	}
	return false
}

// commit saves the results. The first scan of a pattern is saved in the same entry as the positions that it assigned.
func (s *scan) commit(ctx context.Context) {
	var urgent func()
	for _, pattern := range s.Paths {
		if _, ok := s.patterns[pattern]; !ok {
			s.patterns[pattern] = patternState{FirstScan: s.began.UnixNano()}
			s.changed[patternKeyPrefix+pattern] = s.patterns[pattern]
			urgent = func() {} // the queue writes at once when somebody waits; a repeated first scan would skip more lines
		}
	}
	s.confirmLegacyPositions()
	s.save(ctx, nil, urgent)
}
