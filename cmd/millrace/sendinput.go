package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/fileload"
)

// openInputs finds the files of the command line. No path, or "-", stands for stdin.
func (s *sending) openInputs(paths []string) error {
	if len(paths) == 0 {
		paths = []string{"-"}
	}
	for i, path := range paths {
		if path == "-" && slices.Index(paths, path) < i {
			return usagef("stdin can be read only once; specify - at most once")
		}
		files, err := s.openInput(path)
		if err != nil {
			return usagef("%v", err)
		}
		s.files = append(s.files, files...)
	}
	s.measure()
	return nil
}

func (s *sending) openInput(path string) ([]fileload.File, error) {
	if path == "-" {
		if f, ok := s.app.stdin.(*os.File); ok { // send STREAM < FILE
			info, err := f.Stat()
			if offset, seekErr := f.Seek(0, io.SeekCurrent); err == nil && seekErr == nil && info.Mode().IsRegular() && info.Size() > offset {
				return []fileload.File{fileload.Section("stdin", io.NewSectionReader(f, offset, info.Size()-offset), info.Size()-offset)}, nil
			}
		}
		s.pipe = s.app.stdin
		return []fileload.File{fileload.Pipe("stdin", s.pipe)}, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	// The files of /proc are regular and have content, but no size.
	if info, err := f.Stat(); err == nil && (info.IsDir() || info.Mode().IsRegular() && info.Size() > 0) {
		f.Close()
		return fileload.Find(path, func(text string) { s.warn("%s", text) })
	}
	s.pipe, s.closers = f, append(s.closers, func() { f.Close() })
	return []fileload.File{fileload.Pipe(path, f)}, nil
}

// spool copies pipes to temporary files, so that they can be read more than once.
func (s *sending) spool(ctx context.Context) error {
	for i, f := range s.files {
		spooled, remove, err := fileload.Spool(ctx, f)
		if err != nil {
			return err
		}
		s.files[i], s.closers = spooled, append(s.closers, remove)
	}
	s.measure()
	return nil
}

func (s *sending) measure() {
	s.size = 0
	for _, f := range s.files {
		s.size += f.Size
	}
}

func (s *sending) readsPipe() bool { return slices.ContainsFunc(s.files, fileload.File.IsPipe) }

func (s *sending) closeInputs() {
	for _, closeInput := range s.closers {
		closeInput()
	}
}

// A position is a line number, with the index of its file in sending.parts above it.
const (
	lineBits = 40
	lineMask = 1<<lineBits - 1
)

// next returns the next record and its position.
func (s *sending) next() ([]byte, int64, error) {
	value, line, err := s.src.Next()
	if s.reader == nil || !s.reader.Several() {
		return value, line, err
	}
	if n := len(s.parts); n == 0 || s.parts[n-1] != s.reader.File() {
		s.mu.Lock()
		s.parts = append(s.parts, s.reader.File())
		s.mu.Unlock()
	}
	return value, int64(len(s.parts)-1)<<lineBits | line, err
}

// fileOf returns the file of a position, or "" if there is only one.
func (s *sending) fileOf(position int64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.parts) == 0 {
		return ""
	}
	return s.parts[position>>lineBits]
}

func (s *sending) describe(position int64) string {
	if file := s.fileOf(position); file != "" {
		return fmt.Sprintf("line %d of %s", position&lineMask, file)
	}
	return fmt.Sprint("line ", position)
}

// list names the lines of a set of positions, by file. The caller holds s.mu.
func (s *sending) list(positions *lineSet) string {
	const maxListed = 20 // files
	if len(s.parts) == 0 {
		return positions.String()
	}
	byPart := make([]lineSet, len(s.parts))
	for _, r := range positions.ranges {
		byPart[r.from>>lineBits].addRange(r.from&lineMask, r.to&lineMask, r.to-r.from+1)
	}
	var items []string
	for i := range byPart {
		if byPart[i].count > 0 {
			items = append(items, byPart[i].String()+" of "+s.parts[i])
		}
	}
	if len(items) > maxListed {
		items = append(items[:maxListed], fmt.Sprintf("and lines of %d more files", len(items)-maxListed))
	}
	return strings.Join(items, "; ")
}
