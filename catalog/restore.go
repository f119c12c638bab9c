package catalog

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// RestoreOptions describes the cluster to create from a backup. All nodes must use the same options.
type RestoreOptions struct {
	Catalog []byte   // the backup's encoded ClusterState
	At      ids.Tick // the tick of the backup
	Cluster string   // the new cluster's ID
	Nodes   int
	// NodeSeed determines the nodes' IDs, and with them the placement of partitions. If it is empty, Cluster is used.
	NodeSeed string
	Replicas int      // per partition; 0 keeps the old cluster's setting
	Peers    []string // the nodes' gossip addresses; may be empty for a single node
	Zones    []string // in the order of Peers; may be empty
	Live     bool     // resume sources, sinks and notifications instead of pausing them
	// ApplyRetention lets retention delete old records at the first start. Otherwise it is suspended; see RetentionSuspended.
	ApplyRetention bool
	// History is the minimum period for which all views and tables keep their changes.
	History time.Duration
	// Erasures are applied again. They are the result of ErasuresAfter.
	Erasures []*internalv1.Erasure
}

// Restored is the initial state of a restored cluster.
type Restored struct {
	State *internalv1.ClusterState
	Nodes []ids.NodeID // in the order of Peers
	Peers []string     // gossip addresses
	// FirstUnknown is the first object ID that the backup's catalog had not assigned yet. State skips these IDs.
	FirstUnknown ids.StreamID
	// StaleNumbers reports that identity columns and sequences may be behind the stored rows; see ContinueNumbers.
	StaleNumbers bool
}

// Broker IDs skip ahead by this amount, past any that the old cluster assigned after the backup.
const brokerGap = 1 << 10

// Restore computes the initial state of a cluster from a backup's catalog. The result depends only on the options, so the nodes can be restored
// independently.
func Restore(r RestoreOptions) (*Restored, error) {
	st, err := DecodeState(r.Catalog)
	if err != nil {
		return nil, err
	}
	if err := r.check(st); err != nil {
		return nil, err
	}
	out := &Restored{State: st, Peers: slices.Clone(r.Peers), FirstUnknown: ids.StreamID(st.NextObjectId), StaleNumbers: !stateHas(st, backupsHaveReservedNumbers)}
	// Topic IDs are derived from the cluster ID, and consumer groups and named consumers would lose their offsets if they changed.
	st.TopicsClusterId = cmp.Or(st.TopicsClusterId, st.ClusterId)
	w, cmd := newWorkingState(st), header{}
	migrate(w, cmd, CurrentVersion)
	st.Version, st.RestoredTick = CurrentVersion, uint64(r.At)
	for _, s := range st.Streams {
		keepIdentity(st, s.Connector, s.Stream.Id, r.At)
	}
	for _, s := range st.Sinks {
		keepIdentity(st, s.Connector, s.Id, r.At)
	}
	st.ClusterId, st.Members, st.Locks, st.TableLocks = r.Cluster, nil, nil, nil
	st.Index += IndexGap
	st.NextObjectId += objectGap
	if st.LastBroker > 0 {
		st.LastBroker = int32(min(int64(st.LastBroker)+brokerGap, math.MaxInt32/2))
	}
	loseTicksAfter(st, r.At)
	st.LostTicks[len(st.LostTicks)-1].Live = r.Live
	if st.Access != nil {
		st.Access.Secret = nil // invalidates everything that the old cluster signed
	}
	if r.Replicas > 0 {
		st.Replicas = uint32(r.Replicas)
	}
	nodes := make([]ring.Node, r.Nodes)
	for i := range nodes {
		m := r.member(i)
		nodes[i] = ring.Node{ID: ids.NodeID(m.Id), Zone: m.Zone, Weight: m.Weight}
		st.Members, out.Nodes = append(st.Members, m), append(out.Nodes, nodes[i].ID)
	}
	slices.SortFunc(st.Members, func(a, b *internalv1.Member) int { return slices.Compare([]byte(a.Id), []byte(b.Id)) })
	for i, m := range st.Members {
		m.Voter = i < VoterCount(r.Nodes)
	}
	for p, holders := range ring.AssignGrown(nodes, PartitionCounts(st), int(st.Replicas)) {
		cfg := &internalv1.PartitionConfig{Id: uint32(p), Epoch: st.Partitions[p].Epoch + epochGap, EpochIndex: st.Index, Primary: string(holders[0])}
		for _, h := range holders {
			cfg.Replicas, cfg.InSync = append(cfg.Replicas, string(h)), append(cfg.InSync, string(h))
		}
		st.Partitions[p] = cfg
	}
	suspendRetention(st, r.At, !r.ApplyRetention)
	if !r.Live {
		isolate(st, r.At)
	}
	for _, v := range st.Views {
		v.HistoryUs = max(v.HistoryUs, r.History.Microseconds())
	}
	return out, eraseAgain(st, r.At, r.Erasures)
}

func (r *RestoreOptions) check(st *internalv1.ClusterState) error {
	switch {
	case len(st.Partitions) == 0 || st.ClusterId == "":
		return fault.New(fault.Corrupted, "the backup's catalog is not a valid cluster catalog")
	case r.Nodes < 1 || r.Nodes > maxMembers:
		return fault.New(fault.Invalid, "a cluster must have 1 to %d nodes, not %d", maxMembers, r.Nodes)
	case r.Replicas < 0 || r.Replicas > MaxReplicas:
		return fault.New(fault.Invalid, "a partition must have 1 to %d replicas, not %d", MaxReplicas, r.Replicas)
	case len(r.Peers) != r.Nodes && (r.Nodes > 1 || len(r.Peers) > 1):
		return fault.New(fault.Invalid, "%d nodes require the same number of peers, not %d", r.Nodes, len(r.Peers))
	case len(r.Zones) != 0 && len(r.Zones) != r.Nodes:
		return fault.New(fault.Invalid, "%d nodes require the same number of zones, not %d", r.Nodes, len(r.Zones))
	}
	return nil
}

// member returns node i as it appears until it registers with its own name and addresses. It has the default name, which cannot conflict with a
// configured one.
func (r *RestoreOptions) member(i int) *internalv1.Member {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s member %d", cmp.Or(r.NodeSeed, r.Cluster), i))
	id := hex.EncodeToString(sum[:16])
	m := &internalv1.Member{Id: id, Name: "node-" + id[:6], Weight: 1, State: alive}
	if len(r.Peers) > 0 {
		m.Gossip = r.Peers[i]
	}
	if len(r.Zones) > 0 {
		m.Zone = r.Zones[i]
	}
	return m
}

// silenceYears is the duration of the silences in a restored cluster.
const silenceYears = 100

const silenceComment = "restored from a backup: run DROP SILENCE to resume notifications"

// isolate keeps a restored copy from affecting other systems. It pauses sources and sinks, and silences alerts.
func isolate(st *internalv1.ClusterState, at ids.Tick) {
	for _, s := range st.Streams {
		if s.Connector != nil && s.ChangelogOf == 0 {
			s.Connector.Paused = true
		}
	}
	for _, s := range st.Sinks {
		if s.Connector != nil {
			s.Connector.Paused = true
		}
	}
	for _, v := range st.Views {
		if v.Alert == nil || v.ReplacedBy != 0 || len(st.Receivers) == 0 || len(v.Alert.Notify) == 0 && !v.Alert.NotifyAll {
			continue
		}
		st.Silences = append(st.Silences, &internalv1.SilenceDef{
			Id: st.NextObjectId, Alert: v.Name, FromUs: int64(at), UntilUs: int64(at) + silenceYears*365*24*3600*1e6,
			Comment: silenceComment,
		})
		st.NextObjectId++
	}
}

// Has reports whether the restored catalog contains a view, or a table's rows.
func (r *Restored) Has(view ids.StreamID) bool {
	return slices.ContainsFunc(r.State.Views, func(v *internalv1.ViewDef) bool { return v.Id == uint64(view) })
}

// Isolated returns the names of the paused sources and sinks, and of the alerts that the restore has silenced.
func (r *Restored) Isolated() (paused, silenced []string) {
	paused, silenced = []string{}, []string{}
	for _, s := range r.State.Streams {
		if s.Connector.GetPaused() {
			paused = append(paused, s.Stream.Name)
		}
	}
	for _, s := range r.State.Sinks {
		if s.Connector.GetPaused() {
			paused = append(paused, s.Name)
		}
	}
	for _, s := range r.State.Silences {
		if s.Comment == silenceComment {
			silenced = append(silenced, s.Alert)
		}
	}
	return paused, silenced
}
