package fault

import "errors"

// HasReason tells whether err, or one that it wraps, has a reason.
func HasReason(err error, reason string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.GetReason() == reason
}
