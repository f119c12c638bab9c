// Package restore creates the data directories of a cluster from a backup, keeps the directories of a standby up to date, and verifies archives. The
// nodes are not running, and the machines do not communicate: each directory is a function of the backup and the plan.
package restore

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/storage"
)

// Plan says what cluster a backup becomes. It must be the same on all machines, but for Data and Node.
type Plan struct {
	Encryption *encryption.Master // for the data directory; may be nil

	Backup   string // its id; empty: the newest
	Data     string // folder of this node
	Node     int    // which of the nodes this is, from 1
	Of       int
	Peers    []string // gossip addresses of the nodes, in order; empty for a single one
	Zones    []string // of the nodes, in order; empty: none
	Replicas int      // 0: as many as the old cluster had
	Live     bool     // sources, sinks and notifications go on by themselves
	Compare  bool     // the node is to read everything as of the backup's moment
	Only     string   // the only stream or table that is wanted; empty: all
	// ApplyRetention lets retention delete old records at the first start. Otherwise it is suspended until it is set again.
	ApplyRetention bool
	Archive        Archive // used only if the cluster had one
	Erasures       string  // which to repeat: OwnErasures, which is the default, OriginalErasures, AllErasures or NoErasures

	erasures      []*internalv1.Erasure // that the backup lacks
	skipped       []LaterErasure
	inherited     []LaterErasure
	known         []int64
	erasedParents []string
}

// Progress is how far a restore is, in bytes of the archive that this node needs. It may be read at any time.
type Progress struct{ Done, Total atomic.Int64 }

// Result is what a folder holds.
type Result struct {
	Backup     string    `json:"backup"`
	At         time.Time `json:"at"` // everything is as of this moment
	Cluster    string    `json:"cluster"`
	OldCluster string    `json:"old_cluster"`
	Node       int       `json:"node"`
	Of         int       `json:"of"`
	Partitions int       `json:"partitions"`        // here
	Bytes      int64     `json:"bytes"`             // read from the archive
	Archive    string    `json:"archive,omitempty"` // the URL of the cluster's archive, if it has one
	Paused     []string  `json:"paused"`            // sources and sinks
	Silenced   []string  `json:"silenced"`          // alerts
	Receivers  []string  `json:"receivers"`         // all of them: a backup has no credentials, and older ones do not record which receivers had any
	Seconds    float64   `json:"seconds"`
	// Suspended lists the streams whose retention is suspended.
	Suspended []Suspended `json:"retention_suspended"`
	// Erasures counts the ERASE statements after the backup, which the cluster applies again.
	Erasures int `json:"erasures,omitempty"`
	// Skipped lists those that it does not apply.
	Skipped []LaterErasure `json:"skipped_erasures,omitempty"`
	// Inherited lists those that it applies because their cluster was restored from this one as live.
	Inherited []LaterErasure `json:"inherited_erasures,omitempty"`
	// KnownErasures has the start of each erasure that the archive has recorded, in microseconds since 1970.
	KnownErasures []int64 `json:"-"`
	// With Plan.Only, Protected reports that the relation has or inherits row-level security or column privileges. ErasedParents names the
	// tables that it refers to, and from which rows were erased after the backup.
	Protected     bool     `json:"-"`
	ErasedParents []string `json:"-"`
	// Dropped names the unique constraints, foreign keys and indexes that Plan.Only leaves out.
	Dropped []string `json:"-"`
	// Catalog is the state with which the cluster starts.
	Catalog *internalv1.ClusterState `json:"-"`
	// Jobs lists the jobs that were unfinished at the backup's tick. With Plan.Only, Catalog has none of them.
	Jobs []*internalv1.Job `json:"-"`
}

// Suspended is a stream whose retention is suspended.
type Suspended struct {
	Stream    string `json:"stream"`
	Statement string `json:"statement"` // applies the retention again
}

// compareTime is how long a node that was restored to be compared can read everything as it was.
const compareTime = 7 * 24 * time.Hour

// Run restores this node's part of a backup into its data directory. If that is a standby, Run finishes it, and reads only what it lacks. It may be
// run again after an error or an interruption.
//
// Errors: Invalid for an invalid plan; NotFound without such a backup; Exists for a directory that has data; Conflict while Follow uses the directory;
// Unsupported for what a newer version has written; Corrupted, with its name, for a file that is damaged or missing.
func Run(ctx context.Context, from backup.Store, plan Plan, log *slog.Logger, progress *Progress) (*Result, error) {
	began := time.Now()
	if err := plan.check(); err != nil {
		return nil, err
	}
	m, err := plan.manifest(ctx, from)
	if err != nil {
		return nil, err
	}
	if err = plan.selectErasures(ctx, from, m); err != nil {
		return nil, err
	}
	r, err := newRun(from, plan, m, progress)
	if err != nil {
		return nil, err
	}
	whole, err := catalog.DecodeState(m.Catalog)
	if err != nil {
		return nil, err
	}
	// What can be refused has been by now: from here on there is a directory to clean up.
	if r.folder, err = openFolder(plan.Data, plan.Encryption, false, r.size(), log); err != nil {
		return nil, err
	}
	res := r.describe(plan)
	res.Jobs, r.finish = whole.Jobs, true
	res.Protected = plan.Only != "" && catalog.HasProtectedOrigin(whole, logNamed(whole, plan.Only))
	if plan.Only != "" {
		kept := keysAndIndexes(res.Catalog, plan.Only)
		res.Dropped = slices.DeleteFunc(keysAndIndexes(whole, plan.Only), func(name string) bool { return slices.Contains(kept, name) })
	}
	progress.Total.Add(r.size())
	if r.cluster.StaleNumbers && !plan.Compare {
		err = r.continueNumbers(ctx)
	}
	if err == nil && res.Archive != "" {
		err = r.adoptArchive(ctx, plan.Archive, r.mine)
	}
	if err == nil {
		err = r.apply(ctx)
	}
	if err == nil {
		err = coordinator.WriteRestored(r.folder.log, r.cluster, plan.Node-1)
	}
	if err == nil {
		err = r.folder.finish()
	}
	if err != nil {
		if res.Archive != "" && plan.Of == 1 { // several nodes share their pins, and the next attempt has the same ID
			r.releaseArchive(ctx, plan.Archive, r.mine)
		}
		return nil, errors.Join(r.explain(ctx, err), r.folder.abandon())
	}
	res.Bytes, res.Seconds = progress.Done.Load(), time.Since(began).Seconds()
	return res, nil
}

// keysAndIndexes returns the names of a table's unique constraints, foreign keys and indexes, in order.
func keysAndIndexes(st *internalv1.ClusterState, table string) (names []string) {
	log := logNamed(st, table)
	for _, u := range catalog.StreamByID(st, log).GetUniques() {
		names = append(names, u.Name)
	}
	for _, r := range catalog.StreamByID(st, log).GetReferences() {
		names = append(names, r.Name)
	}
	for _, ix := range catalog.RowsOf(st, log).GetIndexes() {
		names = append(names, ix.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// manifest returns the backup to restore. For a standby, the default is the newest backup of the cluster that it follows.
func (p *Plan) manifest(ctx context.Context, from backup.Store) (*internalv1.BackupManifest, error) {
	if p.Backup != "" {
		return backup.ReadManifest(ctx, from, p.Backup)
	}
	standby, err := readStandby(p.Data)
	if err != nil {
		return nil, err
	}
	if standby == nil || standby.Cluster == "" {
		id, err := backup.Newest(ctx, from)
		if err != nil {
			return nil, err
		}
		return backup.ReadManifest(ctx, from, id)
	}
	all, err := backup.IDs(ctx, from)
	if err != nil {
		return nil, err
	}
	ours := backup.OfCluster(all, standby.Cluster)
	if len(ours) == 0 {
		return nil, fault.New(fault.NotFound, "%s has no backup of cluster %s, which this standby follows; check the URL, or choose a backup with --backup", from.URL(""), standby.Cluster)
	}
	m, err := backup.ReadManifest(ctx, from, ours[len(ours)-1])
	if err == nil && m.Tick < standby.Tick && slices.Contains(ours, standby.Backup) { // a slow backup has ended after a later one
		return backup.ReadManifest(ctx, from, standby.Backup)
	}
	return m, err
}

// newRun computes the cluster that a backup becomes, and this node's part of it.
func newRun(from backup.Store, plan Plan, m *internalv1.BackupManifest, progress *Progress) (_ *run, err error) {
	if int(m.StoreFormat) > storage.FormatVersion() {
		return nil, version.Newer("backup "+m.Id, int(m.StoreFormat), storage.FormatVersion())
	}
	encoded := m.Catalog
	if plan.Only != "" {
		if encoded, err = catalog.ExtractRelation(encoded, plan.Only); err != nil {
			return nil, err
		}
	}
	restoring := catalog.RestoreOptions{
		Catalog: encoded, At: ids.Tick(m.Tick), Cluster: plan.cluster(m), NodeSeed: plan.nodeSeed(m), Nodes: plan.Of, Replicas: plan.Replicas, Peers: plan.Peers,
		Zones: plan.Zones, Live: plan.Live, ApplyRetention: plan.ApplyRetention, Erasures: plan.erasures,
	}
	if plan.Compare {
		restoring.History = time.Since(time.UnixMicro(int64(m.Tick))) + compareTime
	}
	cluster, err := catalog.Restore(restoring)
	if err != nil {
		return nil, fault.Wrap(fault.KindOf(err), err, "backup %s", m.Id)
	}
	if len(m.Partitions) != len(cluster.State.Partitions) {
		return nil, fault.New(fault.Corrupted, "backup %s contains only %d of its %d partitions", m.Id, len(m.Partitions), len(cluster.State.Partitions))
	}
	if old := cluster.State.Archive; old != nil {
		if plan.Archive.URL == "" {
			return nil, fault.New(fault.Invalid, "backup %s needs an archive for tiered storage, but none is named", m.Id)
		}
		cluster.State.Archive = &internalv1.ArchiveDef{Url: plan.Archive.URL, SinceUs: old.SinceUs, ReadOnly: plan.Archive.ReadOnly}
	}
	r := &run{from: from, manifest: m, cluster: cluster, node: cluster.Nodes[plan.Node-1], progress: progress}
	for i, p := range m.Partitions {
		if slices.Contains(cluster.State.Partitions[i].Replicas, string(r.node)) {
			r.mine = append(r.mine, p)
		}
	}
	return r, nil
}

func (r *run) describe(plan Plan) *Result {
	m, st := r.manifest, r.cluster.State
	res := &Result{
		Backup: m.Id, At: time.UnixMicro(int64(m.Tick)).UTC(), Cluster: st.ClusterId, OldCluster: m.ClusterId, Node: plan.Node, Of: plan.Of, Partitions: len(r.mine),
		Archive: st.Archive.GetUrl(), Paused: []string{}, Silenced: []string{}, Receivers: []string{}, Suspended: []Suspended{}, Catalog: st,
		Erasures: len(plan.erasures), Skipped: plan.skipped, Inherited: plan.inherited, KnownErasures: plan.known, ErasedParents: plan.erasedParents,
	}
	for _, receiver := range st.Receivers {
		res.Receivers = append(res.Receivers, receiver.Name)
	}
	for _, s := range catalog.SuspendedStreams(st) {
		res.Suspended = append(res.Suspended, Suspended{s.Name, syntax.RetentionStatement(s.Name, s.RetentionUs, s.RetentionBytes)})
	}
	if !plan.Live {
		res.Paused, res.Silenced = r.cluster.Isolated()
	}
	return res
}

func (p *Plan) check() error {
	switch {
	case p.Data == "":
		return fault.New(fault.Invalid, "specify the node's data directory with --data DIR")
	case !slices.Contains([]string{"", OwnErasures, OriginalErasures, AllErasures, NoErasures}, p.Erasures):
		return fault.New(fault.Invalid, "--erasures must be own, original, all or none, not %q", p.Erasures)
	case p.Of < 1 || p.Node < 1 || p.Node > p.Of:
		return fault.New(fault.Invalid, "node %d of %d is invalid: nodes are numbered from 1", p.Node, p.Of)
	case p.Of > 1 && len(p.Peers) != p.Of:
		return fault.New(fault.Invalid, "%d nodes require the same number of peers, not %d; list the gossip addresses of all nodes, including this one, in the same order on every node", p.Of, len(p.Peers))
	}
	for i, a := range p.Peers {
		if slices.Contains(p.Peers[:i], a) {
			return fault.New(fault.Invalid, "peer %s is listed twice", a)
		}
	}
	return nil
}

// cluster returns the new cluster's id. Machines that were given different plans get different clusters, which never mix. A single node needs nobody's
// agreement, and may be restored any number of times.
func (p *Plan) cluster(m *internalv1.BackupManifest) string {
	alone := ""
	if p.Of == 1 {
		alone = rand.Text()
	}
	if backup.HasSegments(m) {
		alone += p.Archive.URL
	}
	for _, e := range p.erasures {
		alone += fmt.Sprint(" ", e.Id)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %d %d %q %q %d %v %v %s", m.ClusterId, m.Id, m.FinishedUs, p.Of, p.Peers, p.Zones, p.Replicas, p.Live, p.ApplyRetention, alone))
	return hex.EncodeToString(sum[:16])
}

// nodeSeed determines which partitions each node holds. It does not depend on the backup, because a standby must know them before the failover.
func (p *Plan) nodeSeed(m *internalv1.BackupManifest) string {
	if p.Of == 1 {
		return ""
	}
	return fmt.Sprintf("%s %q", m.ClusterId, p.Peers)
}
