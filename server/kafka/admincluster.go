package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/partition"
)

// clusterAdmin describes the placement of replicas, the disks and the quorum. It changes nothing, because the cluster places replicas and leaders itself.
type clusterAdmin struct {
	view      *clusterView
	logs      *partition.Host
	consensus Consensus
	status    Status
	tls       certs.Mode
}

// describeLogDirs returns the disk usage of this node's replicas.
func (ca *clusterAdmin) describeLogDirs(_ context.Context, c *client, req *kmsg.DescribeLogDirsRequest) *kmsg.DescribeLogDirsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	if err := c.checkCluster("describing log directories"); err != nil {
		resp.ErrorCode = errorCode(err)
		return resp
	}
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir, dir.TotalBytes, dir.UsableBytes = logDir, -1, -1
	if total, free, err := ca.status.Disk(); err == nil {
		dir.TotalBytes, dir.UsableBytes = int64(total), int64(free)
	}
	all := ca.view.topics()
	of := func(t *topic, wanted []int32) {
		out := kmsg.NewDescribeLogDirsResponseDirTopic()
		out.Topic = t.name
		for i := range t.partitions {
			if wanted != nil && !slices.Contains(wanted, int32(i)) || !slices.Contains(t.config(i).Replicas, string(ca.view.self)) {
				continue
			}
			end, err := ca.logs.End(t.place(i))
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

// electLeaders reports that no election is needed, because leadership is rebalanced automatically.
func (ca *clusterAdmin) electLeaders(_ context.Context, c *client, req *kmsg.ElectLeadersRequest) *kmsg.ElectLeadersResponse {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	refused := c.checkCluster("electing leaders")
	resp.ErrorCode = errorCode(refused)
	all := ca.view.topics()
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
