package sqlservice

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A named subscriber gets a checkpoint at most once in checkpointEvery, and once in idleCheckpointEvery while the view does not change.
const checkpointEvery, idleCheckpointEvery = 250 * time.Millisecond, 5 * time.Second

// checkpoints adds the checkpoints to the responses of a named subscriber.
type checkpoints struct {
	view, consumer string
	last           time.Time
	changed        bool // rows have been sent since then
}

func (c *checkpoints) add(resp *millracev1.SubscribeResponse, hasRows bool) {
	c.changed = c.changed || hasRows
	if since := time.Since(c.last); resp.Last && (since >= idleCheckpointEvery || c.changed && since >= checkpointEvery) {
		resp.Checkpoint = &millracev1.CommitTickRequest{View: c.view, Consumer: c.consumer, Tick: resp.Tick}
		c.last, c.changed = time.Now(), false
	}
}

// CommitTick implements millracev1.SqlServer.
func (s *Service) CommitTick(ctx context.Context, req *millracev1.CommitTickRequest) (*millracev1.CommitTickResponse, error) {
	if err := s.Catalog.CheckSeenTick(ids.Tick(req.Tick)); err != nil {
		return nil, err
	}
	view, role, err := s.subscribable(ctx, req.View)
	if err == nil {
		err = s.Subscribers.Commit(ctx, role, view, req.Consumer, ids.Tick(req.Tick))
	}
	return &millracev1.CommitTickResponse{}, err
}

// committedTick returns the tick after which a named subscriber resumes, or 0.
func (s *Service) committedTick(ctx context.Context, req *millracev1.SubscribeRequest) (ids.Tick, error) {
	if err := s.Catalog.CheckSeenTick(ids.Tick(req.SeenTick)); err != nil {
		return 0, err
	}
	if err := s.Catalog.CatchUp(ctx, ids.Tick(req.SeenTick)); err != nil {
		return 0, err
	}
	view, role, err := s.subscribable(ctx, req.View)
	if err != nil {
		return 0, err
	}
	return s.Subscribers.Resume(ctx, role, view, req.Consumer)
}

// subscribable returns the name of a view and the client's role, if the client may subscribe to some of the view's rows.
func (s *Service) subscribable(ctx context.Context, name string) (view string, role uint64, err error) {
	o, err := s.Catalog.View(ctx, name)
	if err != nil {
		return "", 0, err
	}
	who, err := s.Gate.Who(ctx)
	if policy := s.Catalog.Policy(); err == nil && policy.Granted(who, access.Select, s.Gate.Relation(o.Name)) != nil {
		err = s.Gate.Allow(ctx, access.Select, s.Gate.Relation(o.Name)) // which also audits the denial
	}
	return o.Name, who.Role, err
}
