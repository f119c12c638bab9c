// Package version holds the version of Millrace, and the error for data that a newer version wrote.
package version

import (
	"runtime/debug"

	"github.com/millrace/millrace/internal/fault"
)

// Number is the version of this source. docs/contributing.md describes how a release changes it.
const Number = "0.6.0"

// ReasonNewerFormat is the reason of Newer's errors.
const ReasonNewerFormat = "NEWER_FORMAT"

// Newer is the error of whoever meets something of a format that is too new: Unsupported, and never Corrupted, whose remedies throw
// data away. what names it with its article.
func Newer(what string, has, knows int) *fault.Error {
	return fault.New(fault.Unsupported, "%s has format %d, written by a newer version of Millrace; this is %s, which supports up to format %d. No data "+
		"is lost: start the newer version on this data", what, has, Number, knows).WithReason(ReasonNewerFormat)
}

// Commit returns the abbreviated commit from which the binary was built, or "" if the build did not record it.
func Commit() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value[:min(12, len(s.Value))]
			}
		}
	}
	return ""
}
