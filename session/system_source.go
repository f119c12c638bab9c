package session

import (
	"context"
	"crypto/tls"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
)

// systemSource supplies pg_catalog and the system functions with the state of a session.
type systemSource struct{ s *Session }

// These interfaces are optional for pgcatalog, so a missing method would not be a compile error.
var _ interface {
	pgcatalog.Source
	pgcatalog.Rights
	pgcatalog.CustomSettings
	pgcatalog.Functions
	pgcatalog.Types
	pgcatalog.Sequences
	pgcatalog.Numbers
	resolve.RowLocker
	pgcatalog.Notifier
	pgcatalog.Sleeper
	pgcatalog.Backends
	pgcatalog.Queues
} = (*systemSource)(nil)

// catalogReader rejects set_config and the functions that end connections, because the console runs statements from links.
type catalogReader struct{ *systemSource }

// SetSetting implements pgcatalog.Source.
func (catalogReader) SetSetting(name string, _ *string, _ bool) error {
	return fault.New(fault.Unsupported, "set_config() is not available in the console; write SET %s = ...", name)
}

// SignalBackend implements pgcatalog.Backends.
func (catalogReader) SignalBackend(uint32, bool) (bool, error) {
	return false, fault.New(fault.Unsupported, "pg_cancel_backend() and pg_terminate_backend() are not available in the console; use the page Statements")
}

// Sleep implements pgcatalog.Sleeper. It ends early when the node stops.
func (p *systemSource) Sleep(d time.Duration) error {
	ctx, cancel := p.s.srv.cfg.Lifetime.WhileServing(p.s.reader.CallContext())
	defer cancel()
	switch {
	case retry.Pause(ctx, d) == nil:
		return nil
	case p.s.srv.cfg.Lifetime.Serving().Err() != nil:
		return reading.Stopping()
	}
	return fault.SQL(fault.Deadline, "57014", "canceling statement during pg_sleep")
}

// Functions implements pgcatalog.Functions.
func (p *systemSource) Functions() []pgcatalog.Function {
	c := p.s.catalog.Snapshot()
	out := make([]pgcatalog.Function, 0, len(c.State.Functions))
	for _, def := range c.State.Functions {
		_, f := c.Function(def.Name)
		if f.Broken != nil {
			continue
		}
		schema, name := c.Split(f.Name)
		one := pgcatalog.Function{ID: def.Id, Name: name, Signature: c.ShortName(def.Name), Is: f, Comment: def.Comment}
		if s := c.Schemas[schema]; s != nil {
			one.Schema = &pgcatalog.Schema{ID: s.Id, Name: s.Name}
		}
		out = append(out, one)
	}
	return out
}

// Schemas implements pgcatalog.Source.
func (p *systemSource) Schemas() []pgcatalog.Schema {
	c := p.s.catalog.Snapshot()
	out := make([]pgcatalog.Schema, 0, len(c.State.Schemas)+1)
	for _, s := range c.State.Schemas {
		out = append(out, pgcatalog.Schema{ID: s.Id, Name: s.Name, Comment: s.Comment})
	}
	if own := p.s.temp.Schema(); own != nil {
		out = append(out, *own)
	}
	return out
}

// SearchPath implements pgcatalog.Source.
func (p *systemSource) SearchPath() []string { return p.s.names.SearchPath(p.s.catalog.Snapshot()) }

// Relations implements pgcatalog.Source.
func (p *systemSource) Relations() []pgcatalog.Relation {
	c, who := p.s.catalog.Snapshot(), p.s.auth.Current()
	all := c.Relations()
	if own := p.s.temp.Schema(); own != nil {
		all = append(slices.Clip(all), c.Describe(own)...)
	}
	if c.Policy.IsSuperuser(who) {
		return all
	}
	out := slices.Clone(all)
	for i, r := range out { // a definition could reveal what another role's view hides
		if r.Definition != nil && c.Policy.Owns(who, access.Object{Class: access.Relation, Name: r.Stored()}) != nil {
			out[i].Definition = func() string { return "" }
		}
	}
	return out
}

// Sequences implements pgcatalog.Sequences.
func (p *systemSource) Sequences() []pgcatalog.Sequence {
	var out []pgcatalog.Sequence
	c := p.s.catalog.Snapshot()
	for _, q := range c.State.Sequences {
		last := q.Next - q.Increment
		if q.Exhausted {
			last = q.Next
		}
		schema, name := c.Split(q.Name)
		r := pgcatalog.Sequence{ID: q.Id, Name: name, Type: q.Type, Start: q.Start, Increment: q.Increment, Min: q.Min, Max: q.Max, Cycle: q.Cycle,
			Last: last, Taken: q.Taken, Table: q.OwnedBy, Column: q.OwnedColumn, Comment: q.Comment}
		if s := c.Schemas[schema]; s != nil {
			r.Schema = &pgcatalog.Schema{ID: s.Id, Name: s.Name}
		}
		out = append(out, r)
	}
	return out
}

// Identity implements pgcatalog.Source.
func (p *systemSource) Identity() (database, user string, id uint32) {
	return p.s.startup.Database, p.s.auth.CurrentUser(), p.s.startup.ID
}

// Encryption implements pgcatalog.Source.
func (p *systemSource) Encryption() *tls.ConnectionState { return p.s.startup.TLS }

// Rights implements pgcatalog.Rights.
func (p *systemSource) Rights() (*access.Policy, access.Identity, string) {
	return p.s.catalog.Policy(), p.s.auth.Current(), p.s.auth.SessionUser()
}

// Settings implements pgcatalog.Source.
func (p *systemSource) Settings() []string { return p.s.SettingNames() }

// CustomSettings implements pgcatalog.CustomSettings.
func (p *systemSource) CustomSettings() []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(p.s.defaults)), func(name string) bool { return !isCustom(name) })
}

// SetSetting implements pgcatalog.Source.
func (p *systemSource) SetSetting(name string, value *string, local bool) error {
	return p.s.change(name, value, local)
}

// Types implements pgcatalog.Types.
func (p *systemSource) Types() []pgcatalog.UserType {
	var out []pgcatalog.UserType
	c := p.s.catalog.Snapshot()
	for _, t := range c.State.Types {
		schema, name := c.Split(t.Name)
		of := c.Types[t.Name]
		r := pgcatalog.UserType{ID: t.Id, Name: name, Labels: t.Labels, Enum: !of.IsDomain(), Base: of.Base, NotNull: t.NotNull, Default: t.Default, Comment: t.Comment}
		if s := c.Schemas[schema]; s != nil {
			r.Schema = &pgcatalog.Schema{ID: s.Id, Name: s.Name}
		}
		for _, check := range t.Checks {
			r.Checks = append(r.Checks, pgcatalog.Check{Name: check.Name, Condition: check.Expression})
		}
		out = append(out, r)
	}
	return out
}

// Setting implements pgcatalog.Source.
func (p *systemSource) Setting(name string) (string, bool) { return p.s.Setting(name) }

// Lock implements pgcatalog.Locks.
func (p *systemSource) Lock(l pgcatalog.Lock, transaction, wait bool) (bool, error) {
	return p.s.locks.Lock(p.s.reader.CallContext(), l, transaction, wait)
}

// InQuery implements resolve.RowLocker.
func (p *systemSource) InQuery() bool { return p.s.reader.InQuery() }

// Unlock implements pgcatalog.Locks.
func (p *systemSource) Unlock(l pgcatalog.Lock) (bool, error) { return p.s.locks.Unlock(l) }

// UnlockAll implements pgcatalog.Locks.
func (p *systemSource) UnlockAll() error { return p.s.locks.UnlockAll() }

// NextNumber implements pgcatalog.Numbers.
func (p *systemSource) NextNumber(of uint64) (int64, error) { return p.s.writer.NextNumber(of) }

// GivenNumber implements pgcatalog.Numbers.
func (p *systemSource) GivenNumber(of uint64) (int64, bool) { return p.s.writer.GivenNumber(of) }

// SetNumber implements pgcatalog.Numbers.
func (p *systemSource) SetNumber(of uint64, n int64, taken bool) error {
	return p.s.writer.SetNumber(of, n, taken)
}

// Notify implements pgcatalog.Notifier.
func (p *systemSource) Notify(channel, payload string) error {
	return p.s.listener.Notify(p.s.reader.CallContext(), channel, payload)
}

// Listening implements pgcatalog.Notifier.
func (p *systemSource) Listening() []string { return p.s.listener.Listening() }

// QueueUsage implements pgcatalog.Notifier.
func (p *systemSource) QueueUsage() float64 { return p.s.srv.notify.QueueUsage() }

// Backends implements pgcatalog.Backends.
func (p *systemSource) Backends() []*internalv1.Backend {
	return p.s.admin.Backends(p.s.reader.CallContext(), 0)
}

// SignalBackend implements pgcatalog.Backends.
func (p *systemSource) SignalBackend(pid uint32, terminate bool) (bool, error) {
	return p.s.admin.SignalBackend(p.s.reader.CallContext(), pid, terminate)
}

// ScanJobs implements pgcatalog.Queues.
func (p *systemSource) ScanJobs(ctx context.Context, scan *plan.Op, emit func(*record.Delta) error) error {
	return p.s.srv.cfg.Queues.ScanJobs(ctx, scan, emit)
}

// AwaitJobs implements pgcatalog.Queues.
func (p *systemSource) AwaitJobs(ctx context.Context, queue uint64) error {
	return p.s.queues.AwaitJobs(ctx, queue)
}
