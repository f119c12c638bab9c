package jobs

import (
	"errors"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Encode returns an error in the form that the catalog stores, with everything that a client would have received. It returns nil for nil.
func Encode(err error) *internalv1.JobError {
	if err == nil {
		return nil
	}
	valid := func(text string) string { return strings.ToValidUTF8(text, "?") } // a message may quote any bytes
	out := &internalv1.JobError{Message: valid(err.Error())}
	if f, ok := errors.AsType[*fault.Error](err); ok {
		out.Kind, out.Reason, out.SqlState = uint32(f.Kind), f.Reason, f.SQLState
		if r := f.Rule; r != nil {
			out.Table, out.Column, out.Constraint, out.Summary, out.Detail = r.Table, r.Column, r.Constraint, valid(r.Message), valid(r.Detail)
		}
	}
	return out
}

// Decode is the inverse of Encode. e must not be nil.
func Decode(e *internalv1.JobError) *fault.Error {
	out := &fault.Error{Kind: fault.Kind(e.Kind), Reason: e.Reason, SQLState: e.SqlState, Message: e.Message}
	if rule := (fault.Rule{Table: e.Table, Column: e.Column, Constraint: e.Constraint, Message: e.Summary, Detail: e.Detail}); rule != (fault.Rule{}) {
		out.Rule = &rule
	}
	return out
}

// Transient reports whether a step that has failed with an error may succeed when it is repeated. An exhausted limit is not transient.
func Transient(err error) bool {
	f, ok := errors.AsType[*fault.Error](err)
	if !ok {
		return false
	}
	switch f.Kind {
	case fault.NotPrimary, fault.Stale, fault.Unavailable, fault.Deadline, fault.Canceled:
		return true
	}
	return f.SQLState == "40001" || f.Reason == catalog.ReasonBeingReplaced
}
