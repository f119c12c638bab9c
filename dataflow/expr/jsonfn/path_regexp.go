package jsonfn

import (
	"regexp"
	"strings"

	"github.com/millrace/millrace/dataflow/are"
)

// matches evaluates like_regex.
func (r *pathRun) matches(re *regexp.Regexp, text []byte) bool {
	if are.IsASCII(text) {
		return re.Match(text)
	}
	extended, known := r.patterns[re]
	if !known {
		if r.patterns == nil {
			r.patterns = map[*regexp.Regexp]*are.Regexp{}
		}
		extended = withUnicodeClasses(re.String())
		r.patterns[re] = extended
	}
	if extended == nil {
		return re.Match(text)
	}
	found, _ := extended.Match(text) // it fails only with are.Flags.Extended
	return found
}

var leadingFlags = regexp.MustCompile(`^\(\?[ims]+\)`)

// withUnicodeClasses returns the Unicode form of a pattern. It returns nil if the pattern has no classes, or syntax that only Go supports.
func withUnicodeClasses(pattern string) *are.Regexp {
	set := leadingFlags.FindString(pattern)
	flags := are.Flags{Fold: strings.Contains(set, "i"), Lines: strings.Contains(set, "m"), Dot: strings.Contains(set, "s")}
	if re, err := are.Compile(pattern[len(set):], flags); err != nil || !re.AssumesASCII() {
		return nil
	}
	flags.Unicode = true
	re, _ := are.Compile(pattern[len(set):], flags) // nil if it is too large
	return re
}
