package verifier

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/sql/syntax"
)

// viewName stands for the view's name in the texts of a finding, which can outlast a RENAME.
const viewName = "{view}"

// Exchange implements internalv1.VerificationServer.
func (x server) Exchange(_ context.Context, req *internalv1.VerificationExchange) (*internalv1.VerificationRecords, error) {
	x.s.adopt(req.Findings...)
	return &internalv1.VerificationRecords{Views: x.s.records.list(req.All)}, nil
}

// adopt merges records, and stores a new finding at once.
func (s *Service) adopt(records ...*internalv1.ViewVerification) {
	if s.records.merge(records...) {
		s.save()
	}
}

// save stores the records. After a failure they stay in memory and on the other nodes, and the next call tries again.
func (s *Service) save() {
	if err := s.records.save(); err != nil {
		s.Log.Warn("could not store the results of verifying views", "error", err)
	}
}

// exchange passes this node's findings to the nodes that respond, and adopts theirs. With all, it also adopts their other records.
func (s *Service) exchange(ctx context.Context, all bool) {
	st := s.Applied.State()
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout)
	defer cancel()
	req := &internalv1.VerificationExchange{Findings: s.records.list(false), All: all}
	var calls sync.WaitGroup
	for _, m := range st.Members {
		if m.Id == string(s.Self) || m.State == internalv1.MemberState_MEMBER_STATE_REMOVED || m.State == internalv1.MemberState_MEMBER_STATE_DEAD {
			continue
		}
		calls.Go(func() {
			// A node that does not respond is a problem of its own, and has passed its findings on when it made them.
			if resp, err := peers.Call(ctx, s.Peers, ids.NodeID(m.Id), req, nil, internalv1.NewVerificationClient, internalv1.VerificationClient.Exchange); err == nil {
				s.adopt(resp.Views...)
			}
		})
	}
	calls.Wait()
}

// publish records the result of a check, and passes a finding to the other nodes. known is the record that the check has seen.
func (s *Service) publish(ctx context.Context, known, result *internalv1.ViewVerification) {
	for _, f := range [][2]*internalv1.VerificationFinding{{known.GetRows(), result.Rows}, {known.GetReplicas(), result.Replicas}} {
		if before, now := f[0], f[1]; now != nil { // it replaces the known one even if that node's clock is ahead
			now.TimeUs, now.Node = max(s.Now().UnixMicro(), before.GetTimeUs()+1), string(s.Self)
		}
	}
	if s.adopt(result); result.Rows != nil || result.Replicas != nil {
		s.exchange(context.WithoutCancel(ctx), false)
	}
}

// verifiable reports whether a definition is a materialized view or alert that is in use.
func verifiable(def *internalv1.ViewDef) bool {
	return def.Table == 0 && !catalogcache.Hidden(def)
}

func isOpen(v *internalv1.ViewVerification) bool {
	return v.GetRows().GetOpen() || v.GetReplicas().GetOpen()
}

// openFindings returns the views that are known to differ.
func (s *Service) openFindings() (out []*internalv1.ViewDef) {
	if len(s.records.list(false)) == 0 {
		return nil
	}
	for _, def := range s.Applied.State().GetViews() {
		if verifiable(def) && isOpen(s.records.get(catalog.Ancestor(def))) {
			out = append(out, def)
		}
	}
	return out
}

// Differences returns the open findings that this node knows of. A view that differs from its query is repaired first, which often makes its
// replicas equal too, so these are not reported meanwhile.
func (s *Service) Differences() (out []health.Difference) {
	c := s.Applied.Snapshot()
	for _, def := range s.openFindings() {
		v := s.records.get(catalog.Ancestor(def))
		f := v.GetRows()
		if !f.GetOpen() {
			f = v.GetReplicas()
		}
		if f.GetOpen() {
			// A row that the view lacks reveals data of its inputs.
			sources := []string{def.Name}
			for _, id := range depgraph.InputsOf(def) {
				if c.Objects[ids.StreamID(id)] != nil || c.Streams[ids.StreamID(id)] != nil {
					sources = append(sources, c.NameOf(id))
				}
			}
			out = append(out, health.Difference{
				View: def.Name, Replicas: f != v.Rows, Text: withName(f.Text, def), Advice: withName(f.Advice, def), Repair: f.Statement, Sources: sources,
			})
		}
	}
	return out
}

func withName(text string, def *internalv1.ViewDef) string {
	return strings.ReplaceAll(text, viewName, syntax.NameText(def.Name))
}

// Status summarizes the verifications of a view.
type Status struct {
	Verified time.Time // when rows were last found to be right; zero if never
	Text     string    // empty before the first verification
	Differs  bool
}

// Statuses asks all nodes for their records, and returns a function that looks a view up.
func (s *Service) Statuses(ctx context.Context) func(*internalv1.ViewDef) Status {
	s.exchange(ctx, true)
	return func(def *internalv1.ViewDef) (st Status) {
		v := s.records.get(catalog.Ancestor(def))
		if st.Differs = isOpen(v); v.GetVerifiedUs() > 0 {
			st.Verified, st.Text = time.UnixMicro(v.VerifiedUs), "ok"
		}
		switch a := v.GetAttempt(); {
		case v.GetRows().GetOpen():
			st.Text = "differs from its query"
		case v.GetReplicas().GetOpen():
			st.Text = "replicas differ"
		case a.GetObstacle() != "" && a.TimeUs >= v.VerifiedUs:
			st.Text = "not verified: " + a.Obstacle
		}
		return st
	}
}
