package agent

import (
	"bytes"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// rotationStyle is the way in which a rotated file's name is derived from the name of the log.
type rotationStyle int

const (
	notRotated rotationStyle = iota
	// suffixed is a name such as app.log.1 or app.log-20261220.
	suffixed
	// infixed is a name such as app.1.log or app-2026-12-20.log. Independent logs have such names too.
	infixed
)

const rotationLabel = `([-_.][0-9][0-9TZ:._-]*|\.(old|bak|prev))`

var (
	wholeLabel    = regexp.MustCompile(`^` + rotationLabel + `$`)
	trailingLabel = regexp.MustCompile(rotationLabel + `+$`)
	digitRun      = regexp.MustCompile(`[0-9]+`)
	datedLabel    = regexp.MustCompile(`(19|20)\d\d[-_.]?[01]\d[-_.]?[0-3]\d`)
)

// rotationOf compares the last elements of two paths, and returns how rotation derives the second from the first and the label that it adds.
func rotationOf(log, other string) (rotationStyle, string) {
	log, other = filepath.Base(log), strings.TrimSuffix(filepath.Base(other), gzipExtension)
	if label, ok := strings.CutPrefix(other, log); ok && wholeLabel.MatchString(label) {
		return suffixed, label
	}
	ext := filepath.Ext(log)
	if rest, ok := strings.CutPrefix(other, strings.TrimSuffix(log, ext)); ok {
		if label, ok := strings.CutSuffix(rest, ext); ok && wholeLabel.MatchString(label) {
			return infixed, label
		}
	}
	return notRotated, ""
}

// family returns a key that a log shares with all files that may have been rotated from it. It only narrows a search: unrelated files can share it too.
func family(path string) string {
	name := trailingLabel.ReplaceAllString(strings.TrimSuffix(filepath.Base(path), gzipExtension), "")
	ext := filepath.Ext(name)
	return trailingLabel.ReplaceAllString(strings.TrimSuffix(name, ext), "") + ext
}

const gzipExtension = ".gz"

var (
	compressedExtensions = []string{gzipExtension, ".bz2", ".xz", ".zst", ".lz4", ".zip", ".z", ".lzma"}
	compressedMagic      = [][]byte{{0x1f, 0x8b}, []byte("BZh"), {0xfd, '7', 'z', 'X', 'Z'}, {0x28, 0xb5, 0x2f, 0xfd}, []byte("PK\x03\x04")}
)

func hasCompressedName(path string) bool {
	return slices.Contains(compressedExtensions, strings.ToLower(filepath.Ext(path)))
}

func hasCompressedMagic(head []byte) bool {
	return slices.ContainsFunc(compressedMagic, func(magic []byte) bool { return bytes.HasPrefix(head, magic) })
}

func isGzip(path string) bool { return strings.HasSuffix(path, gzipExtension) }
