package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// proposer changes the cluster state through Raft.
type proposer struct {
	view      *clusterView
	consensus Consensus
	audit     Auditor
}

// adminWithin bounds the duration of a catalog change whose request has a longer timeout, or none.
const adminWithin = time.Minute

// proposeOwn proposes a command in the node's name, even during a client's request. No role owns the objects that it creates.
func (pr *proposer) proposeOwn(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	return pr.consensus.Propose(access.WithNode(ctx), cmd)
}

// proposeForClient changes the cluster state in the name of the client of ctx.
func (pr *proposer) proposeForClient(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	if err := pr.audit.Attribute(cmd, access.From(ctx)); err != nil {
		return nil, err
	}
	return pr.consensus.Propose(ctx, cmd)
}

// change proposes a client's command, and waits until this node's state includes it.
func (pr *proposer) change(ctx context.Context, millis int32, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	within := adminWithin
	if asked := time.Duration(millis) * time.Millisecond; asked > 0 && asked < within {
		within = asked
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	res, err := pr.proposeForClient(ctx, cmd)
	if err != nil {
		return nil, err
	}
	for {
		changed := pr.view.NextState()
		if pr.view.State().Index >= res.Index {
			return res, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return res, kerr.RequestTimedOut
		}
	}
}

// changeOrValidate is change or, for a request with validate_only, a trial of the command on this node's state.
func (pr *proposer) changeOrValidate(ctx context.Context, millis int32, validateOnly bool, cmd *internalv1.Command) (err error) {
	if validateOnly {
		_, _, err = catalog.Try(pr.view.State(), cmd)
	} else {
		_, err = pr.change(ctx, millis, cmd)
	}
	return err
}

func (pr *proposer) setEntities(ctx context.Context, set []*internalv1.KafkaEntity) error {
	if len(set) == 0 {
		return nil
	}
	_, err := pr.change(ctx, 0, &internalv1.Command{Op: &internalv1.Command_SetKafkaEntities{SetKafkaEntities: &internalv1.SetKafkaEntities{Entities: set}}})
	return err
}
