package monitor

import (
	"context"
	"log/slog"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/deadletters"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/rules"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views"
)

// Coordinator is this node's view of the cluster's leader.
type Coordinator interface {
	IsLeader() bool
	Leader() (name string, ok bool)
	LastTick() (ids.Tick, time.Time)
	Overview(context.Context) (*internalv1.ClusterOverview, error)
	Absences
}

// Absences explains why nodes do not take part in the cluster; see package coordinator.
type Absences interface {
	NoQuorum() (voters int, missing []string, text string)
	WhyAbsent(context.Context, *internalv1.Member) (reason string)
	SecondCluster() (other string, mistaken bool)
}

// Versions reports the progress of a rolling upgrade.
type Versions interface {
	NodeVersion(ids.NodeID) string
	UpgradeBlocker() string
}

// Statements runs SQL as the node itself. The monitor needs it to create the built-in alert, whose query must be planned.
type Statements interface {
	OwnSQL(ctx context.Context, text string, row func(d *record.Delta, i int), values ...record.Value) (tag string, err error)
}

// Deliveries lists the alerts of this node that a receiver has not accepted.
type Deliveries interface {
	Failures() []*internalv1.DeliveryFailure
}

// Backups reports when the last backup that this node coordinated ended, in seconds since 1970.
type Backups interface {
	LastBackup() float64
}

// Archive reports why this node cannot delete unneeded segments, or "".
type Archive interface {
	DeletionError() string
}

// Governor reports what the views on this node use.
type Governor interface {
	LargestView() uint64
	LocalUsage() *internalv1.UsageResponse
}

// Deps is what a Monitor observes.
type Deps struct {
	Governor Governor

	Self             ids.NodeID
	Applied          *catalogcache.Applied
	Chores           *chores.Clock
	Log              *slog.Logger
	StatementTimeout time.Duration
	Started          time.Time
	DataDir          string
	MemoryLimit      int64 // bytes

	Metrics   *Metrics
	Readiness *Readiness
	Security  Security
	Coord     Coordinator
	Versions  Versions
	Peers     *peers.Pool
	Stats     *stats.Collector
	Tables    *systable.Store
	SQL       Statements

	Logs        *partition.Host
	Views       *views.Status
	LogStore    *storage.Store
	StateStore  *storage.Store
	DeadLetters *deadletters.Counter
	Connectors  stats.Connectors
	Alerts      Deliveries
	Backups     Backups
	Archive     Archive
	Scrubs      Scrubs
	Queues      *queues.Service
	Rules       *rules.Service
	Verifier    Verifier
}

// Monitor reports the state of a node and its cluster. It does not check privileges.
type Monitor struct {
	Deps
	samples samples
	recent  recentTotals
	loads   recentLoads
	found   problemCache
	cpu     cpuMeter
}

// New returns a Monitor, and adds its metrics to d.Metrics.
func New(d Deps) *Monitor {
	mon := &Monitor{Deps: d}
	d.Metrics.Add(mon.reportLogs, mon.reportShipping, d.Security.report)
	for _, report := range []func(*Scrape){mon.reportCluster, mon.reportObjects, mon.reportConnectors, mon.reportDamage, mon.reportVerification} {
		d.Metrics.Add(func(s *Scrape) {
			if s.catalog = mon.Applied.Snapshot(); s.catalog != nil {
				report(s)
			}
		})
	}
	return mon
}
