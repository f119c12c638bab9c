package kafka

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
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

// groupService is what other nodes ask of this one about groups.
type groupService struct {
	internalv1.UnimplementedGroupsServer
	srv *Server
}

// Rows implements internalv1.GroupsServer.
func (g groupService) Rows(context.Context, *internalv1.GroupRowsRequest) (*internalv1.GroupRowsResponse, error) {
	return &internalv1.GroupRowsResponse{Rows: g.srv.groupsHere()}, nil
}

// Ends implements internalv1.GroupsServer.
func (g groupService) Ends(_ context.Context, req *internalv1.LogExtentsRequest) (*internalv1.LogExtentsResponse, error) {
	return &internalv1.LogExtentsResponse{Logs: g.srv.endsHere(req.Logs)}, nil
}

func (s *Server) endsHere(logs []*internalv1.LogPlace) []*internalv1.LogExtent {
	out := make([]*internalv1.LogExtent, len(logs))
	for i, l := range logs {
		out[i] = s.extentHere(l)
	}
	return out
}

// extentHere describes a log. The result is not Known unless the log's primary is here and has settled.
func (s *Server) extentHere(l *internalv1.LogPlace) *internalv1.LogExtent {
	p, stream := ids.PartitionID(l.Partition), ids.StreamID(l.Stream)
	end, err := s.Logs.End(p, stream)
	if err != nil || !end.Established {
		return &internalv1.LogExtent{}
	}
	out := &internalv1.LogExtent{Known: true, Start: int64(end.Start), End: int64(end.Stable), AtTimestamp: int64(end.Stable)}
	if usage, err := s.Logs.Tiering().Usage(p, stream); err == nil {
		out.Bytes = new(int64(usage.Total))
	}
	if l.TimestampMs != nil {
		offset, _, _, found, err := s.Logs.OffsetAtTimestamp(p, stream, *l.TimestampMs)
		if out.Known = err == nil; found {
			out.AtTimestamp = min(int64(offset), out.End)
		}
	}
	return out
}

// groupsHere describes the groups that this node coordinates, with the partitions that have offsets or a member.
func (s *Server) groupsHere() []*internalv1.GroupRow {
	var out []*internalv1.GroupRow
	topics := s.topics()
	for _, l := range s.groupLeads() {
		l.mu.Lock()
		for name, g := range l.groups {
			if is, _ := topics.ofSource(name); !is && g.share == nil { // SHOW QUEUES lists the share groups
				out = append(out, g.row(name, topics))
			}
		}
		l.mu.Unlock()
	}
	return out
}

func (g *consumerGroup) row(name string, topics *topics) *internalv1.GroupRow {
	d := g.presence(topics)
	row := &internalv1.GroupRow{Group: name, State: d.state, ProtocolType: d.protocolType, Protocol: d.protocol, Members: int32(len(d.members)), Owner: g.owner}
	at := map[place]*internalv1.GroupRowOffset{}
	entry := func(p place) *internalv1.GroupRowOffset {
		if at[p] == nil {
			at[p] = &internalv1.GroupRowOffset{Topic: p.topic, Partition: p.partition, Offset: -1}
			row.Offsets = append(row.Offsets, at[p])
		}
		return at[p]
	}
	for _, p := range g.livePlaces(topics) {
		e, o := entry(p), g.alive(topics, p)
		e.Offset, e.CommittedMs = o.Offset, o.CommittedMs
	}
	for _, m := range d.members {
		for t, partitions := range m.has {
			topic := topics.byName[t]
			for _, i := range partitions {
				if topic != nil && topic.has(i) {
					e := entry(place{t, i})
					e.Member, e.Client, e.Host = m.id, m.client, strings.TrimPrefix(m.host, "/")
				}
			}
		}
	}
	return row
}

// Groups returns the groups of the whole cluster with their offsets and lag, in order. A node that doesn't answer within ctx makes it an error, as its
// groups would be missing.
func (s *Server) Groups(ctx context.Context) ([]GroupRow, error) {
	var mu sync.Mutex
	var rows []*internalv1.GroupRow
	nodes := map[ids.NodeID]bool{}
	for _, p := range s.State().GetPartitions() {
		nodes[ids.NodeID(p.Primary)] = true
	}
	err := s.eachNode(nodes, func(node ids.NodeID) error {
		found, err := s.groupsOn(ctx, node)
		mu.Lock()
		defer mu.Unlock()
		rows = append(rows, found...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return s.withLag(ctx, rows), nil
}

// groupsOn describes the groups that a node coordinates.
func (s *Server) groupsOn(ctx context.Context, node ids.NodeID) ([]*internalv1.GroupRow, error) {
	if node == s.Self {
		return s.groupsHere(), nil
	}
	conn, err := s.Peers.Conn(node)
	if err == nil {
		var resp *internalv1.GroupRowsResponse
		if resp, err = internalv1.NewGroupsClient(conn).Rows(ctx, &internalv1.GroupRowsRequest{}); err == nil {
			return resp.Rows, nil
		}
	}
	return nil, fault.Wrap(fault.Unavailable, fault.FromGRPC(err), "a node that coordinates consumer groups is unreachable; retry after the failover")
}

// eachNode calls fn for all nodes at once, and returns the first error.
func (s *Server) eachNode(nodes map[ids.NodeID]bool, fn func(ids.NodeID) error) error {
	errs := make(chan error, len(nodes))
	for node := range nodes {
		go func() { errs <- fn(node) }()
	}
	var first error
	for range nodes {
		if err := <-errs; err != nil && first == nil {
			first = err
		}
	}
	return first
}

// withLag looks the ends of the logs up. Those of a node that doesn't answer aren't known.
func (s *Server) withLag(ctx context.Context, rows []*internalv1.GroupRow) []GroupRow {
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
	ends := s.extents(ctx, s.topics(), places, nil)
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

// ends asks the partitions' leaders where their logs end.
func (s *Server) ends(ctx context.Context, wanted map[ids.NodeID]map[place]*internalv1.LogPlace) map[place]*internalv1.LogExtent {
	var mu sync.Mutex
	out := map[place]*internalv1.LogExtent{}
	nodes := map[ids.NodeID]bool{}
	for node := range wanted {
		nodes[node] = true
	}
	s.eachNode(nodes, func(node ids.NodeID) error {
		var at []place
		var logs []*internalv1.LogPlace
		for p, l := range wanted[node] {
			at, logs = append(at, p), append(logs, l)
		}
		var found []*internalv1.LogExtent
		if node == s.Self {
			found = s.endsHere(logs)
		} else if conn, err := s.Peers.Conn(node); err != nil {
			return err
		} else if resp, err := internalv1.NewGroupsClient(conn).Ends(ctx, &internalv1.LogExtentsRequest{Logs: logs}); err != nil {
			return err
		} else {
			found = resp.Logs
		}
		mu.Lock()
		defer mu.Unlock()
		for i, e := range found[:min(len(found), len(at))] {
			out[at[i]] = e
		}
		return nil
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

// Lags returns the lag of the groups that this node coordinates. Partitions whose leader doesn't answer soon are left out.
func (s *Server) Lags(ctx context.Context) []Lag {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return boundLags(s.withLag(ctx, s.groupsHere()), maxLagSeries)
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
