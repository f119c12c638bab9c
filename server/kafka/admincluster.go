package kafka

import (
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// describeCluster tells who the brokers are.
func (s *Server) describeCluster(ctx context.Context, c *client, req *kmsg.DescribeClusterRequest) *kmsg.DescribeClusterResponse {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	if req.Version >= 1 && req.EndpointType != 1 {
		resp.ErrorCode, resp.ErrorMessage = adminError(refuse(kerr.MismatchedEndpointType, "This endpoint is a broker; there are no separate controllers."))
		return resp
	}
	s.awaitBrokers(ctx)
	all := s.topics()
	resp.ClusterID, resp.ControllerID, resp.EndpointType = all.state.ClusterId, all.brokers[s.Self].GetBroker(), 1
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.clusterOperations()
	}
	for _, m := range all.members() {
		b, to := brokerOf(m), kmsg.NewDescribeClusterResponseBroker()
		to.NodeID, to.Host, to.Port, to.Rack = b.id, b.host, b.port, b.rack
		resp.Brokers = append(resp.Brokers, to)
	}
	return resp
}

// describeLogDirs tells how much of this node's disk its replicas take.
func (s *Server) describeLogDirs(_ context.Context, c *client, req *kmsg.DescribeLogDirsRequest) *kmsg.DescribeLogDirsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	if err := c.checkCluster("describing log directories"); err != nil {
		resp.ErrorCode = errorCode(err)
		return resp
	}
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir, dir.TotalBytes, dir.UsableBytes = logDir, -1, -1
	if total, free, err := s.Status.Disk(); err == nil {
		dir.TotalBytes, dir.UsableBytes = int64(total), int64(free)
	}
	all := s.topics()
	of := func(t *topic, wanted []int32) {
		out := kmsg.NewDescribeLogDirsResponseDirTopic()
		out.Topic = t.name
		for i := range t.partitions {
			if wanted != nil && !slices.Contains(wanted, int32(i)) || !slices.Contains(t.config(i).Replicas, string(s.Self)) {
				continue
			}
			end, err := s.Logs.End(t.place(i))
			if err != nil {
				continue // it is moving
			}
			p := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
			p.Partition, p.Size = int32(i), int64(end.Bytes)
			out.Partitions = append(out.Partitions, p)
		}
		if len(out.Partitions) > 0 {
			dir.Topics = append(dir.Topics, out)
		}
	}
	if req.Topics == nil {
		for _, t := range all.all {
			of(t, nil)
		}
	}
	for _, a := range req.Topics {
		if t := all.byName[a.Topic]; t != nil {
			of(t, a.Partitions)
		}
	}
	resp.Dirs = append(resp.Dirs, dir)
	return resp
}

// electLeaders says that there is nothing to elect: leaders move back by themselves.
func (s *Server) electLeaders(_ context.Context, c *client, req *kmsg.ElectLeadersRequest) *kmsg.ElectLeadersResponse {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	refused := c.checkCluster("electing leaders")
	resp.ErrorCode = errorCode(refused)
	all := s.topics()
	for _, a := range req.Topics {
		out := kmsg.NewElectLeadersResponseTopic()
		out.Topic = a.Topic
		for _, i := range a.Partitions {
			p := kmsg.NewElectLeadersResponseTopicPartition()
			p.Partition = i
			var err error = kerr.ElectionNotNeeded
			if refused != nil {
				err = refused
			} else if t := all.byName[a.Topic]; t == nil || !t.has(i) {
				err = kerr.UnknownTopicOrPartition
			}
			p.ErrorCode, p.ErrorMessage = adminError(err)
			out.Partitions = append(out.Partitions, p)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// listConfigResources names what has configs.
func (s *Server) listConfigResources(_ context.Context, c *client, req *kmsg.ListConfigResourcesRequest) *kmsg.ListConfigResourcesResponse {
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	if req.Version == 0 { // of clients' metrics, of which there are none
		return resp
	}
	add := func(kind kmsg.ConfigResourceType, name string) {
		if len(req.ResourceTypes) == 0 || slices.Contains(req.ResourceTypes, int8(kind)) {
			r := kmsg.NewListConfigResourcesResponseConfigResource()
			r.Name, r.Type = name, int8(kind)
			resp.ConfigResources = append(resp.ConfigResources, r)
		}
	}
	all := s.topics()
	for _, t := range c.listed(all) {
		add(kmsg.ConfigResourceTypeTopic, t.name)
	}
	if s.observes(c.is.Identity) {
		for _, name := range s.configuredGroups() {
			add(kmsg.ConfigResourceTypeGroupConfig, name)
		}
	}
	for _, m := range all.members() {
		add(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(m.Broker)))
	}
	return resp
}
