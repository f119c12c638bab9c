package audit

import (
	"context"
	"strconv"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/sources"
)

// Job returns the source that writes changes of the catalog to the audit stream, or nil if that stream does not exist.
func (l *Log) Job(c *catalogcache.Snapshot) *sources.Job {
	o := c.ByName[internaltable.Audit]
	if !c.Internal(o) {
		return nil
	}
	def := c.Streams[ids.StreamID(o.ID)]
	return &sources.Job{Key: sources.KeyOf(def), Targets: []*internalv1.StreamDef{def}, Catalog: c, Builtin: catalogChanges{l.Applied}}
}

// catalogChanges implements connect.Source over the changes that the cluster state retains.
type catalogChanges struct{ applied *catalogcache.Applied }

const catalogSplit = "catalog"

func (catalogChanges) Describe(context.Context) (*connect.Description, error) {
	return &connect.Description{Splits: 1}, nil
}

func (s catalogChanges) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	done, err := strconv.ParseUint(from[catalogSplit], 10, 64)
	if err != nil && from[catalogSplit] != "" {
		return fault.Wrap(fault.Corrupted, err, "invalid position in the catalog's changes")
	}
	for {
		changed := s.applied.NextState()
		changes := s.applied.Snapshot().State.Changes
		for _, c := range changes {
			if c.Index <= done {
				continue
			}
			var records []connect.Record
			for _, o := range append([]*internalv1.Origin{c.Origin}, c.Origin.GetAlso()...) {
				e := logEntry{At: auditTime(time.UnixMicro(c.TimeUs)), Role: c.Origin.GetRole(), Address: c.Origin.GetFrom(), Action: o.GetAction(), Object: o.GetObject(), Outcome: outcomeOK, Times: 1}
				records = append(records, connect.Record{Value: e.json(), Time: time.UnixMicro(c.TimeUs)})
			}
			if err := to.Send(ctx, records...); err != nil {
				return err
			}
			done = c.Index
			to.Reached(catalogSplit, strconv.FormatUint(done, 10))
		}
		to.Behind(catalogSplit, 0, 0)
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (catalogChanges) Confirm(context.Context, connect.Positions) error { return nil }

func (catalogChanges) Close() error { return nil }
