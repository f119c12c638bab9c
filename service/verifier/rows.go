package verifier

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// digestPrefix begins the condition of a finding that a user's WHERE has selected. That text may quote data, which ERASE would not find here.
const digestPrefix = "sha256:"

// Complete records the result of a VERIFY VIEW, and compares all replicas of the view. Its only errors are those of ctx.
func (s *Service) Complete(ctx context.Context, req viewcheck.Request, r *viewcheck.Result) (*Comparison, error) {
	def := s.Applied.Snapshot().Views[ids.StreamID(req.View)]
	if def == nil { // it has just been dropped
		return &Comparison{}, nil
	}
	condition := req.Where
	if condition != "" {
		condition = fmt.Sprintf("%s%x", digestPrefix, sha256.Sum256([]byte(condition)))
	}
	s.exchange(ctx, false)
	s.recordRows(ctx, def, condition, r)
	s.save()
	return s.checkReplicas(ctx, def, s.Applied.Snapshot().ViewPartitions(def.Id))
}

// obstacleOf returns why a verification has compared no rows. It is empty if it has compared some, or if there are none.
func obstacleOf(r *viewcheck.Result) string {
	if r.Rows > 0 || r.Differs() || len(r.Unchecked) == 0 {
		return ""
	}
	return r.Unchecked[0].Reason
}

// recordRows opens or closes the view's finding.
func (s *Service) recordRows(ctx context.Context, def *internalv1.ViewDef, condition string, r *viewcheck.Result) {
	obstacle := obstacleOf(r)
	s.count(&s.metrics.Rows, obstacle == "", r.Differs())
	known := s.records.get(catalog.Ancestor(def))
	before, result := known.GetRows(), &internalv1.ViewVerification{Ancestor: catalog.Ancestor(def)}
	covers := !before.GetOpen() || condition == "" || condition == before.Condition
	// Rows whose input has expired meanwhile are still wrong, unless they have been computed again.
	changed := max(def.CreatedTick, def.PatchedTick)
	recomputed := int64(changed) > before.GetTimeUs() && uint64(r.Tick) >= changed
	switch {
	case r.Differs():
		f := s.rowsFinding(def, r)
		if covers {
			f.Condition = condition
		}
		if !before.GetOpen() || recomputed || before.Condition != f.Condition || before.Advice != f.Advice || before.Statement != f.Statement {
			s.Log.Error("a view differs from its query", "view", def.Name, "tick", r.Tick, "missing", r.Missing.Count, "extra", r.Extra.Count, "different", r.Different.Count)
			result.Rows = f
		}
	case before.GetOpen() && covers && (recomputed || len(r.Unchecked) == 0):
		result.Rows = &internalv1.VerificationFinding{}
	}
	switch now := s.Now().UnixMicro(); {
	case obstacle != "" && condition == "":
		result.Attempt = &internalv1.VerificationAttempt{TimeUs: now, CostUs: known.GetAttempt().GetCostUs(), Obstacle: obstacle}
	case obstacle == "" && !r.Differs():
		result.VerifiedUs = now
	}
	s.publish(ctx, known, result)
}

// rowsFinding describes a difference. A repair that quotes keys or an alert's definition is kept apart from the advice, which is stored and sent to receivers.
func (s *Service) rowsFinding(def *internalv1.ViewDef, r *viewcheck.Result) *internalv1.VerificationFinding {
	f := &internalv1.VerificationFinding{
		Open: true, Text: "view " + viewName + " has other rows than its query returns",
		Advice: "VERIFY VIEW " + viewName + " lists their keys, and the statement that repairs them", Statement: r.Repair,
	}
	if view := s.Applied.Snapshot().Objects[ids.StreamID(def.Id)]; view != nil && def.Alert == nil && r.Repair == viewcheck.RepairAll(view) {
		f.Advice, f.Statement = "run "+r.Repair, ""
	}
	return f
}

// conditionOf returns the condition with which a finding is checked again.
func conditionOf(f *internalv1.VerificationFinding) string {
	if strings.HasPrefix(f.Condition, digestPrefix) {
		return ""
	}
	return f.Condition
}
