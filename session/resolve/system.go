package resolve

import (
	"context"

	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
)

// SystemCatalog returns pg_catalog for a plan. A plan that also reads other relations may run while the session continues, so it gets a copy of the
// session's state.
func (nr *Resolver) SystemCatalog(p *plan.Plan) *pgcatalog.Catalog {
	src := nr.System
	if len(reading.InputsOf(p)) > 0 || pgcatalog.QueuesOf(p) != nil {
		src = freeze(src)
	}
	return pgcatalog.New(src)
}

// frozenSource is a pgcatalog.Source that is unaffected by later changes of its session.
type frozenSource struct {
	pgcatalog.Source
	settings       map[string]string
	relations      []pgcatalog.Relation
	database, user string
	id             uint32
	policy         *access.Policy
	who            access.Identity
	login          string
	schemas        []pgcatalog.Schema
	path           []string
	sequences      []pgcatalog.Sequence
	types          []pgcatalog.UserType
	functions      []pgcatalog.Function
}

func freeze(src pgcatalog.Source) *frozenSource {
	out := &frozenSource{Source: src, settings: map[string]string{}, relations: src.Relations()}
	for _, name := range append(src.Settings(), src.(pgcatalog.CustomSettings).CustomSettings()...) {
		out.settings[name], _ = src.Setting(name)
	}
	out.database, out.user, out.id = src.Identity()
	out.schemas, out.path = src.Schemas(), src.SearchPath()
	out.policy, out.who, out.login = src.(pgcatalog.Rights).Rights()
	out.sequences, out.types = src.(pgcatalog.Sequences).Sequences(), src.(pgcatalog.Types).Types()
	out.functions = src.(pgcatalog.Functions).Functions()
	return out
}

// Functions implements pgcatalog.Functions.
func (s *frozenSource) Functions() []pgcatalog.Function { return s.functions }

// Setting implements pgcatalog.Source.
func (s *frozenSource) Setting(name string) (string, bool) {
	v, ok := s.settings[name]
	return v, ok
}

// Relations implements pgcatalog.Source.
func (s *frozenSource) Relations() []pgcatalog.Relation { return s.relations }

// Schemas implements pgcatalog.Source.
func (s *frozenSource) Schemas() []pgcatalog.Schema { return s.schemas }

// SearchPath implements pgcatalog.Source.
func (s *frozenSource) SearchPath() []string { return s.path }

// Types implements pgcatalog.Types.
func (s *frozenSource) Types() []pgcatalog.UserType { return s.types }

// Sequences implements pgcatalog.Sequences.
func (s *frozenSource) Sequences() []pgcatalog.Sequence { return s.sequences }

// NextNumber implements pgcatalog.Numbers.
func (s *frozenSource) NextNumber(of uint64) (int64, error) {
	return s.Source.(pgcatalog.Numbers).NextNumber(of)
}

// GivenNumber implements pgcatalog.Numbers.
func (s *frozenSource) GivenNumber(of uint64) (int64, bool) {
	return s.Source.(pgcatalog.Numbers).GivenNumber(of)
}

// SetNumber implements pgcatalog.Numbers.
func (s *frozenSource) SetNumber(of uint64, n int64, taken bool) error {
	return s.Source.(pgcatalog.Numbers).SetNumber(of, n, taken)
}

// Identity implements pgcatalog.Source.
func (s *frozenSource) Identity() (database, user string, id uint32) {
	return s.database, s.user, s.id
}

// Rights implements pgcatalog.Rights.
func (s *frozenSource) Rights() (*access.Policy, access.Identity, string) {
	return s.policy, s.who, s.login
}

// SetSetting implements pgcatalog.Source.
func (s *frozenSource) SetSetting(name string, _ *string, _ bool) error {
	return fault.SQL(fault.Unsupported, "0A000", "set_config() in a query over streams, views and tables is not supported; write SET %s = ...", name)
}

// Notify implements pgcatalog.Notifier.
func (s *frozenSource) Notify(channel, payload string) error {
	return s.Source.(pgcatalog.Notifier).Notify(channel, payload)
}

// Listening implements pgcatalog.Notifier.
func (s *frozenSource) Listening() []string { return s.Source.(pgcatalog.Notifier).Listening() }

// QueueUsage implements pgcatalog.Notifier.
func (s *frozenSource) QueueUsage() float64 { return s.Source.(pgcatalog.Notifier).QueueUsage() }

// RowLocker is a pgcatalog.Source that can acquire advisory locks for a statement that reads relations.
type RowLocker interface {
	pgcatalog.Locks
	// InQuery reports whether the caller is a query that runs once and to its end, while its session waits for it.
	InQuery() bool
}

// locks returns the session's locks. A statement that changes or locks rows may be evaluated several times and cannot be canceled here, so it gets
// them only for a call that is safe to repeat.
func (s *frozenSource) locks(repeatable bool) (pgcatalog.Locks, error) {
	if l := s.Source.(RowLocker); repeatable || l.InQuery() {
		return l, nil
	}
	return nil, fault.SQL(fault.Unsupported, "0A000", "this advisory lock function is supported only in a SELECT without FOR UPDATE; use pg_try_advisory_xact_lock(), or a separate SELECT")
}

// Lock implements pgcatalog.Locks.
func (s *frozenSource) Lock(l pgcatalog.Lock, transaction, wait bool) (bool, error) {
	locks, err := s.locks(transaction && !wait)
	if err != nil {
		return false, err
	}
	return locks.Lock(l, transaction, wait)
}

// Unlock implements pgcatalog.Locks.
func (s *frozenSource) Unlock(l pgcatalog.Lock) (bool, error) {
	locks, err := s.locks(false)
	if err != nil {
		return false, err
	}
	return locks.Unlock(l)
}

// UnlockAll implements pgcatalog.Locks.
func (s *frozenSource) UnlockAll() error {
	locks, err := s.locks(false)
	if err != nil {
		return err
	}
	return locks.UnlockAll()
}

// PromQL implements pgcatalog.Metrics.
func (s *frozenSource) PromQL(ctx context.Context, who access.Identity, query string, times []int64) ([]byte, []string, error) {
	return s.Source.(pgcatalog.Metrics).PromQL(ctx, who, query, times)
}
