package coordinator

import (
	"context"
	"slices"
	"strings"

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
	return metadata.AppendToOutgoingContext(ctx, soughtName, m.Name, soughtCluster, l.c.id.cluster, soughtFrom, self.Gossip)
}

// sought takes in that another node is looked for here.
func (c *Coordinator) sought(ctx context.Context) {
	told := func(key string) string { return strings.Join(metadata.ValueFromIncomingContext(ctx, key), "") }
	at, cluster := told(soughtFrom), told(soughtCluster)
	if !c.running() || at == "" || told(soughtName) != c.cfg.Name {
		return
	}
	if own := c.gossip.Load().cluster(); own == "" || own == cluster { // it is about to join, or has taken the other one's place
		return
	}
	if !c.made.Load() || !c.untouched(c.State()) {
		c.progress("another cluster expects its node of this name at this address, but this node belongs to a cluster that is in use; if its data directory was lost, stop the node, remove the directory, and start it with --join",
			fault.New(fault.Conflict, "the other cluster is at %s", at))
		return
	}
	c.way.Store(&at)
	c.fail(fault.New(fault.Conflict, "this node created a new cluster because its data directory was empty, but an existing cluster expects a node of this name at this address; it will now join that cluster through %s", at).
		WithReason(ReasonGivesWay))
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
