package coordinator

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A cluster's first node is started without anybody to join. Started so again after its data folder was lost, it makes a cluster of its own, and its clients
// would write there. The leader of the old cluster still looks for the node at its address: by that the new one finds out, and gives way while nobody
// has made anything in it.

// ReasonGivesWay is that of a node that has made a cluster and ends to join another one; see GivesWay.
const ReasonGivesWay = "GIVES_WAY"

// A Ping says in its metadata what the member is called that it is for, of which cluster, and where the leader's gossip is.
const (
	soughtName    = "millrace-name"
	soughtCluster = "millrace-cluster"
	soughtFrom    = "millrace-gossip"
)

// seeking adds that to the context of a Ping to a member.
func (l *leadership) seeking(ctx context.Context, id string) context.Context {
	st := l.c.State()
	_, m := catalog.FindMember(st, id)
	_, self := catalog.FindMember(st, string(l.c.id.node))
	if m == nil || self == nil {
		return ctx
	}
	return metadata.AppendToOutgoingContext(l.c.expecting(ctx, m.Name), soughtFrom, self.Gossip)
}

// expecting is like seeking for any node. It names no address, because a node gives way only to a cluster that has a leader.
func (c *Coordinator) expecting(ctx context.Context, name string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, soughtName, name, soughtCluster, c.gossip.Load().cluster())
}

// expectedFor is how long after its last Ping another cluster is reported. That cluster sends one about every second.
const expectedFor = 10 * time.Second

// expectation records that another cluster has a member of this node's name at this node's address.
type expectation struct {
	cluster string
	at      time.Time
}

// SecondCluster returns the ID of another cluster that expects its member of this name at this address, or "". mistaken reports that this node
// has probably created its cluster only because its data directory was empty: it is alone, and was not restored from a backup.
func (c *Coordinator) SecondCluster() (other string, mistaken bool) {
	e, st := c.expected.Load(), c.State()
	if e == nil || time.Since(e.at) > expectedFor {
		return "", false
	}
	return e.cluster, len(st.Members) == 1 && st.RestoredTick == 0
}

// sought handles a Ping for another node. It reports whether this node stays in a second cluster under that node's name.
func (c *Coordinator) sought(ctx context.Context) bool {
	told := func(key string) string { return strings.Join(metadata.ValueFromIncomingContext(ctx, key), "") }
	at, cluster := told(soughtFrom), told(soughtCluster)
	if !c.running() || cluster == "" || told(soughtName) != c.cfg.Name {
		return false
	}
	if own := c.State().ClusterId; own == "" || own == cluster { // it is about to join, or has taken the other one's place
		return false
	}
	if at == "" || !c.made.Load() || !c.untouched(c.State()) {
		if known, _ := c.SecondCluster(); known == "" {
			c.log.Error("another cluster expects its node of this name at this address; see SHOW PROBLEMS", "other", catalog.OneLine(cluster))
		}
		c.expected.Store(&expectation{catalog.OneLine(cluster), time.Now()})
		return true
	}
	c.way.Store(&at)
	c.fail(fault.New(fault.Conflict, "this node created a new cluster because its data directory was empty, but an existing cluster expects a node of this name at this address; it will now join that cluster through %s", at).
		WithReason(ReasonGivesWay))
	return false
}

// GivesWay returns the gossip address of the cluster that Run has ended for. The data folder then has nothing but what the node made by itself.
func (c *Coordinator) GivesWay() (join string, ok bool) {
	at := c.way.Load()
	if at == nil || !c.untouched(c.State()) { // somebody was quicker
		return "", false
	}
	return *at, true
}

// untouched tells whether a cluster, which this node has made, has one member, and nothing that somebody has made in it.
func (c *Coordinator) untouched(st *internalv1.ClusterState) bool {
	return len(st.Members) == 1 && st.RestoredTick == 0 && st.Generation == 0 && proto.Equal(st.Access, c.cfg.Access) &&
		!slices.ContainsFunc(st.Streams, func(s *internalv1.StreamDef) bool { return !s.Internal }) &&
		!slices.ContainsFunc(st.Views, func(v *internalv1.ViewDef) bool { return v.Table == 0 && !v.Alert.GetBuiltIn() }) &&
		len(st.PlainViews)+len(st.Dashboards)+len(st.Receivers)+len(st.Silences)+len(st.Secrets)+len(st.Connections)+len(st.Sinks)+len(st.Schemas)+len(st.Sequences)+len(st.Types)+
			len(st.KafkaEntities)+len(st.Functions)+len(st.RuleFiles) == 0
}
