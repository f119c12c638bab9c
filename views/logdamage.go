package views

import "github.com/millrace/millrace/internal/fault"

// waitsForLog returns an error if a view or one of its inputs waits for damaged records. Its readers would otherwise get rows that lack
// acknowledged writes, and later a timeout without a cause.
func (rt *Runtime) waitsForLog(v *view) error {
	if !rt.inputs.MetDamage() {
		return nil
	}
	for _, input := range rt.withInputs(v) {
		if err := input.inputs.Damage(); err != nil {
			reason := fault.ReasonOf(err)
			if fault.Retryable(err) {
				reason = ReasonNotReadable // the statement waits for the repair
			}
			return fault.Wrap(fault.KindOf(err), err, "%q cannot be brought up to date", v.Name).WithReason(reason)
		}
	}
	return nil
}
