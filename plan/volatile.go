package plan

import (
	"strings"

	"github.com/millrace/millrace/record"
)

// Volatile returns the type of what a function without arguments gives that has another value for each row, whatever it is called with. Functions
// doesn't have them, which are all immutable. Only ad-hoc queries may call one: a view computes rows again, and has to come to the same.
func Volatile(name string) (record.Type, bool) {
	switch name {
	case "random":
		return record.Double, true
	case "gen_random_uuid":
		return record.UUID, true
	case "clock_timestamp":
		return record.TimestampTZ, true
	}
	return record.Unknown, false
}

// TakesNumbers tells whether a function of ExprSystem changes a sequence, so that it is called for each row, whatever it is called with.
func TakesNumbers(name string) bool { return name == "nextval" || name == "setval" }

// IsLockFunction reports whether a function of ExprSystem acquires or releases advisory locks.
func IsLockFunction(name string) bool { return strings.Contains(name, "_advisory_") }

// CountsCalls reports whether a function of ExprSystem acquires or releases a session's advisory lock, which needs one release for each acquisition.
func CountsCalls(name string) bool { return IsLockFunction(name) && !strings.Contains(name, "_xact_") }

// LimitedLockFunction returns the variant of a function such as pg_try_advisory_lock that has two more arguments in front: a number that identifies
// the call, and the number of locks after which it returns false. It returns "" for any other function.
func LimitedLockFunction(name string) string {
	if !strings.HasPrefix(name, "pg_try_advisory_") {
		return ""
	}
	return "_" + name + "_limited"
}
