package catalog

import (
	"strings"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// setNotices returns notices about skipped objects to the client.
func setNotices(res *internalv1.CommandResult, notices []string) {
	if res.Notice = strings.Join(notices, "; "); len(notices) > 1 {
		res.Notices = notices
	}
}

// noticesOf is the inverse of setNotices.
func noticesOf(res *internalv1.CommandResult) []string {
	if len(res.Notices) == 0 && res.Notice != "" {
		return []string{res.Notice}
	}
	return res.Notices
}

// reportMissing returns the error for an object that does not exist, or sets a notice if IF EXISTS applies.
func reportMissing(res *internalv1.CommandResult, what, name string, ifExists bool) error {
	if !ifExists {
		return fault.SQL(fault.NotFound, sqlNoObject, "%s %q does not exist", what, OneLine(name))
	}
	res.Notice = what + " " + quote(OneLine(name)) + " does not exist, skipping"
	return nil
}

func quote(name string) string { return `"` + name + `"` }

// OneLine replaces control characters, so that a name from a user cannot break a message into lines.
func OneLine(s string) string { return strings.Map(printable, s) }

func printable(r rune) rune {
	if r < ' ' {
		return '?'
	}
	return r
}
