package kernel

import "github.com/millrace/millrace/record"

// Family is a group of related functions. The keys of its maps are signatures as plan.Function.Signature formats them.
// The maps are shared and must not be modified.
type Family struct {
	// Scalar has the scalar functions, usually in one map per source file.
	Scalar []map[string]Impl
	// Localized has the versions of functions in Scalar for a session with its own time zone or date style.
	Localized map[string]func(*record.Locale) Impl
	// Sets has the set-returning functions.
	Sets map[string]SetImpl
}
