package kafka

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// The kit implements the interfaces of Deps. It has no views, limits or Avro schemas.

func (k *kit) State() *internalv1.ClusterState { return k.state.Load() }
func (k *kit) Policy() *access.Policy          { return k.policy.Load() }
func (k *kit) NextState() <-chan struct{}      { return *k.changed.Load() }
func (k *kit) Fresh(time.Duration) error       { return nil }
func (k *kit) Term() (uint64, ids.NodeID)      { return 3, "n1" }

func (k *kit) Sync(context.Context) error {
	if k.cutOff.Load() {
		return fault.New(fault.Unavailable, "no leader")
	}
	return nil
}

func (k *kit) Claim(context.Context, string, int64) (func(), error) { return func() {}, nil }
func (k *kit) Throttle(context.Context, int64, time.Duration) error { return nil }
func (k *kit) RowGuard() rowguard.Guard                             { return rowguard.Guard{} }

func (k *kit) AdmitAvro(context.Context, *streamv1.Stream, iter.Seq[[]byte]) (*streamv1.Stream, error) {
	return nil, errors.ErrUnsupported
}

func (k *kit) KeyExtractor(def *streamv1.Stream) (func([]byte) ([]byte, bool), func(), error) {
	keyOf, err := formats.NewKeyExtractor(def)
	return keyOf, func() {}, err
}

func (k *kit) Execute(ctx context.Context, text string) error {
	is := access.From(ctx)
	k.statements <- is.Name + ": " + text
	return k.Policy().Superuser(is, "this")
}

func (k *kit) Refused(who access.Identity, request, object string, err error) {
	k.note(access.Event{Who: who, Action: request, Object: object, Outcome: err.Error()})
}

func (k *kit) Attribute(*internalv1.Command, access.Identity) error { return nil }
func (k *kit) Read(access.Identity, string)                         {}
func (k *kit) View(string) (uint64, error)                          { return 0, nil }
func (k *kit) AwaitRows(context.Context, uint64, uint64)            {}
func (k *kit) Disk() (total, free uint64, err error)                { return 0, 0, errors.ErrUnsupported }
func (k *kit) KafkaServed(string, time.Duration)                    {}

// fixedCatalog has only a state, which never changes.
type fixedCatalog struct {
	Catalog
	state *internalv1.ClusterState
}

func (c fixedCatalog) State() *internalv1.ClusterState { return c.state }

func (k *kit) CheckPolicies(context.Context, ids.Tick, *streamv1.Stream, []byte, formats.Meta) error {
	return errors.New("the test's node has no policies")
}
