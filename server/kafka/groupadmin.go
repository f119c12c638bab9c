package kafka

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// GroupRow is a group's place in one partition; a group without any has one row with an empty Topic.
type GroupRow struct {
	Group, State, ProtocolType string
	Members                    int
	Topic                      string
	Partition                  int32
	Offset, End, Lag           int64 // -1: not known
	Member, Client, Host       string
	Committed                  time.Time
}

// groupAdmin lists, resets and deletes groups. These operations need more than one coordinator's state: other nodes, the ends of logs, or the catalog.
type groupAdmin struct {
	view    *clusterView
	journal *journal.Journal
	peers   partition.Peers
	groups  *groupCoordinator
	shares  *shareGroupService
	extents *extentService
}

// deleteGroups deletes groups without members, and their offsets.
func (ga *groupAdmin) deleteGroups(ctx context.Context, _ *client, req *kmsg.DeleteGroupsRequest) *kmsg.DeleteGroupsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	for _, name := range req.Groups {
		// The subscriptions of a share group go first, so that a failure leaves a group that can be deleted again.
		refused := ga.shares.unsubscribeAll(ctx, name)
		err := ga.groups.deleteGroup(ctx, name, refused)
		r := kmsg.NewDeleteGroupsResponseGroup()
		r.Group = name
		if r.ErrorCode = codeOf(err); err != nil {
			r.ErrorMessage = &err.Description
		}
		resp.Groups = append(resp.Groups, r)
	}
	return resp
}

// list implements Server.Groups.
func (ga *groupAdmin) list(ctx context.Context) ([]GroupRow, error) {
	var mu sync.Mutex
	var rows []*internalv1.GroupRow
	nodes := map[ids.NodeID]bool{}
	for _, p := range ga.view.State().GetPartitions() {
		nodes[ids.NodeID(p.Primary)] = true
	}
	err := eachNode(nodes, func(node ids.NodeID) error {
		found, err := ga.groupsOn(ctx, node)
		mu.Lock()
		defer mu.Unlock()
		rows = append(rows, found...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return ga.withLag(ctx, rows), nil
}

// groupsOn describes the groups that a node coordinates.
func (ga *groupAdmin) groupsOn(ctx context.Context, node ids.NodeID) ([]*internalv1.GroupRow, error) {
	if node == ga.view.self {
		return ga.groups.groupsHere(), nil
	}
	conn, err := ga.peers.Conn(node)
	if err == nil {
		var resp *internalv1.GroupRowsResponse
		if resp, err = internalv1.NewGroupsClient(conn).Rows(ctx, &internalv1.GroupRowsRequest{}); err == nil {
			return resp.Rows, nil
		}
	}
	return nil, fault.Wrap(fault.Unavailable, fault.FromGRPC(err), "a node that coordinates consumer groups is unreachable; retry after the failover")
}

// withLag adds the ends of the logs and the lag to the rows. Both are unknown for the logs of a node that does not answer.
func (ga *groupAdmin) withLag(ctx context.Context, rows []*internalv1.GroupRow) []GroupRow {
	var out []GroupRow
	var places []place
	for _, r := range rows {
		row := GroupRow{Group: r.Group, State: r.State, ProtocolType: r.ProtocolType, Members: int(r.Members), Partition: -1, Offset: -1, End: -1, Lag: -1}
		if len(r.Offsets) == 0 {
			out = append(out, row)
		}
		for _, o := range r.Offsets {
			row.Topic, row.Partition, row.Offset, row.Member, row.Client, row.Host = o.Topic, o.Partition, o.Offset, o.Member, o.Client, o.Host
			if row.Committed = (time.Time{}); o.CommittedMs > 0 {
				row.Committed = time.UnixMilli(o.CommittedMs)
			}
			out = append(out, row)
			places = append(places, place{o.Topic, o.Partition})
		}
	}
	ends := ga.extents.of(ctx, ga.view.topics(), places, nil)
	for i := range out {
		r := &out[i]
		if e := ends[place{r.Topic, r.Partition}]; e != nil && e.Known {
			// Who goes on at a record that was removed goes on at the first that is there. Without a commit nobody can tell where that will be.
			if r.End = e.End; r.Offset >= 0 {
				r.Lag = max(0, e.End-max(r.Offset, e.Start))
			}
		}
	}
	slices.SortFunc(out, func(a, b GroupRow) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return out
}

// maxLagSeries bounds the series of one node's metrics about lag.
const maxLagSeries = 1000

// Lag is how many records a group has yet to read. All partitions together have Partition "all", and the groups that there are too many of "other".
type Lag struct {
	Group, Topic, Partition string
	Records                 int64
}

// lags implements Server.Lags.
func (ga *groupAdmin) lags(ctx context.Context) []Lag {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return boundLags(ga.withLag(ctx, ga.groups.groupsHere()), maxLagSeries)
}

// boundLags makes at most `most` series: by partition; else by topic; else only of the topics that are furthest behind, with the rest in one.
func boundLags(rows []GroupRow, most int) (out []Lag) {
	rows = slices.DeleteFunc(rows, func(r GroupRow) bool { return r.Lag < 0 })
	if len(rows) <= most {
		for _, r := range rows {
			out = append(out, Lag{r.Group, r.Topic, strconv.Itoa(int(r.Partition)), r.Lag})
		}
		return out
	}
	for _, r := range rows { // in order of groups and topics
		if n := len(out); n > 0 && out[n-1].Group == r.Group && out[n-1].Topic == r.Topic {
			out[n-1].Records += r.Lag
		} else {
			out = append(out, Lag{r.Group, r.Topic, "all", r.Lag})
		}
	}
	if len(out) <= most {
		return out
	}
	slices.SortStableFunc(out, func(a, b Lag) int { return cmp.Compare(b.Records, a.Records) })
	other := Lag{"other", "other", "all", 0}
	for _, l := range out[most-1:] {
		other.Records += l.Records
	}
	return append(out[:most-1], other)
}
