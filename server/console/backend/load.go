package backend

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/upload"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/sql/syntax"
)

// maxLoadMemory bounds the memory for reading one uploaded file, in bytes.
const maxLoadMemory = 128 << 20

// MayLoad implements console.Loader.
func (b *Backend) MayLoad(ctx context.Context) error {
	who, err := b.Who(ctx)
	if err != nil {
		return err
	}
	c := b.Applied.Snapshot()
	if c == nil {
		return catalogcache.NotReady()
	}
	refusal := c.Policy.MayCreate(who, "")
	if refusal == nil {
		return nil
	}
	for schema := range c.Schemas {
		if c.Policy.MayCreate(who, schema+".") == nil {
			return nil
		}
	}
	for name, o := range c.ByName {
		if _, err := c.Policy.CheckAppend(who, access.Object{Class: access.Relation, Name: name, Kind: "stream"}); o.Kind == syntax.ObjectStream && err == nil {
			return nil
		}
	}
	return refusal
}

// Destination implements upload.Node. The load's statements check the privileges again.
func (b *Backend) Destination(ctx context.Context, name string) (upload.Destination, error) {
	who, err := b.Who(ctx)
	if err != nil {
		return upload.Destination{}, err
	}
	c := b.Applied.Snapshot()
	if c == nil {
		return upload.Destination{}, catalogcache.NotReady()
	}
	schema, bare := c.Split(name)
	to := upload.Destination{SQL: syntax.NameText(schema) + "." + syntax.NameText(bare)}
	name = syntax.StoredName(schema, bare)
	switch o := c.ByName[name]; {
	case !c.Taken(name):
		return to, c.Policy.MayCreate(who, name)
	case o == nil || o.Kind != syntax.ObjectStream || c.Internal(o):
		return to, fault.New(fault.Exists, "%q exists and is not a stream; choose another name", name)
	default:
		to.Def = o.Stream
		_, err := c.Policy.CheckAppend(who, access.Object{Class: access.Relation, Name: name, Kind: "stream"})
		return to, err
	}
}

// ReserveMemory implements upload.Node. It takes half of what a statement may use, so that queries still run during a load.
func (b *Backend) ReserveMemory(ctx context.Context) (int64, func(), error) {
	who, err := b.Who(ctx)
	if err != nil {
		return 0, nil, err
	}
	held := b.Memory.Begin(session.LimitMemory(ctx, b.SQL, who))
	bytes := min(held.Limit()/2, maxLoadMemory)
	if err := held.Add(bytes); err != nil {
		held.End()
		return 0, nil, err
	}
	return bytes, held.End, nil
}
