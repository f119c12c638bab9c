package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/ids"
)

const (
	// logDir is what the folder of a node's records is called: there is one.
	logDir = "log"
	// quorumTopic is what Kafka calls the log that its brokers agree on.
	quorumTopic = "__cluster_metadata"
	// partitionsAtOnce is how many partitions an answer to DescribeTopicPartitions has at most: Kafka's max.request.partition.size.limit.
	partitionsAtOnce = 2000
)

// describeTopicPartitions returns the placement of partitions, as Metadata does, in pages. A partial response has the cursor of the next page.
func (ca *clusterAdmin) describeTopicPartitions(_ context.Context, c *client, req *kmsg.DescribeTopicPartitionsRequest) *kmsg.DescribeTopicPartitionsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	all, from := ca.view.topics(), kmsg.DescribeTopicPartitionsRequestCursor{}
	if req.Cursor != nil {
		from = *req.Cursor
	}
	var names []string
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	if len(req.Topics) == 0 {
		for _, t := range c.listed(all) {
			names = append(names, t.name)
		}
	}
	slices.Sort(names)
	room := int(max(1, min(req.ResponsePartitionLimit, partitionsAtOnce)))
	for _, name := range slices.Compact(names) {
		first := 0
		switch {
		case name < from.Topic:
			continue
		case name == from.Topic:
			first = int(max(0, from.Partition))
		}
		if room == 0 {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
			break
		}
		out := kmsg.NewDescribeTopicPartitionsResponseTopic()
		out.Topic = &name
		t := all.byName[name]
		if err := c.checkTopic(t, name); err != nil {
			out.ErrorCode = errorCode(err)
			resp.Topics = append(resp.Topics, out)
			continue
		}
		if t == nil {
			if out.ErrorCode = kerr.UnknownTopicOrPartition.Code; !validTopic(name) {
				out.ErrorCode = kerr.InvalidTopicException.Code
			}
			resp.Topics = append(resp.Topics, out)
			continue
		}
		described := t.describe().Partitions
		described = described[min(first, len(described)):]
		fits := min(room, len(described))
		out.TopicID, out.IsInternal, out.AuthorizedOperations = t.id, t.internal, c.topicOperations(t)
		for _, p := range described[:fits] {
			to := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
			to.ErrorCode, to.Partition, to.LeaderID, to.LeaderEpoch = p.ErrorCode, p.Partition, p.Leader, p.LeaderEpoch
			to.Replicas, to.ISR, to.OfflineReplicas = p.Replicas, p.ISR, p.OfflineReplicas
			to.EligibleLeaderReplicas, to.LastKnownELR = []int32{}, []int32{} // who isn't in sync can't lead
			out.Partitions = append(out.Partitions, to)
		}
		resp.Topics = append(resp.Topics, out)
		if room -= fits; fits < len(described) {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: described[fits].Partition}
			break
		}
	}
	return resp
}

// alterPartitionAssignments accepts only the current placement, because replicas are placed automatically.
func (ca *clusterAdmin) alterPartitionAssignments(_ context.Context, c *client, req *kmsg.AlterPartitionAssignmentsRequest) *kmsg.AlterPartitionAssignmentsResponse {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	refused := c.checkCluster("reassigning replicas")
	resp.ErrorCode, resp.ErrorMessage = adminError(refused)
	all := ca.view.topics()
	for _, a := range req.Topics {
		out := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		out.Topic = a.Topic
		for _, wanted := range a.Partitions {
			p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			p.Partition = wanted.Partition
			err := refused
			if err == nil {
				err = all.checkPlacement(a.Topic, wanted.Partition, wanted.Replicas)
			}
			p.ErrorCode, p.ErrorMessage = adminError(err)
			out.Partitions = append(out.Partitions, p)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// checkPlacement refuses replicas other than those that the partition has. Null ends a move, which nobody began.
func (t *topics) checkPlacement(name string, i int32, wanted []int32) error {
	p := t.byName[name]
	if p == nil || !p.has(i) {
		return kerr.UnknownTopicOrPartition
	}
	if wanted == nil {
		return kerr.NoReassignmentInProgress
	}
	is := p.describe().Partitions[i].Replicas
	slices.Sort(is)
	if slices.Equal(slices.Sorted(slices.Values(wanted)), is) {
		return nil
	}
	return refuse(kerr.InvalidReplicaAssignment, "Replicas are placed automatically and cannot be reassigned manually: partition %d stays on %v, not %v.", i, is, wanted)
}

// listPartitionReassignments returns an empty list; see alterPartitionAssignments.
func (ca *clusterAdmin) listPartitionReassignments(_ context.Context, c *client, req *kmsg.ListPartitionReassignmentsRequest) *kmsg.ListPartitionReassignmentsResponse {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	resp.ErrorCode, resp.ErrorMessage = adminError(c.checkCluster("listing partition reassignments"))
	return resp
}

// alterReplicaLogDirs accepts only the node's single log directory.
func (ca *clusterAdmin) alterReplicaLogDirs(_ context.Context, c *client, req *kmsg.AlterReplicaLogDirsRequest) *kmsg.AlterReplicaLogDirsResponse {
	resp := req.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
	refused := c.checkCluster("reassigning replicas")
	all := ca.view.topics()
	for _, dir := range req.Dirs {
		for _, a := range dir.Topics {
			out := kmsg.NewAlterReplicaLogDirsResponseTopic()
			out.Topic = a.Topic
			for _, i := range a.Partitions {
				p := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
				p.Partition = i
				switch t := all.byName[a.Topic]; {
				case refused != nil:
					p.ErrorCode = errorCode(refused)
				case t == nil || !t.has(i):
					p.ErrorCode = kerr.UnknownTopicOrPartition.Code
				case !slices.Contains(t.config(int(i)).Replicas, string(ca.view.self)):
					p.ErrorCode = kerr.ReplicaNotAvailable.Code
				case dir.Dir != logDir:
					p.ErrorCode = kerr.LogDirNotFound.Code
				}
				out.Partitions = append(out.Partitions, p)
			}
			resp.Topics = append(resp.Topics, out)
		}
	}
	return resp
}

// describeQuorum returns the Raft leader, its term and the applied index.
func (ca *clusterAdmin) describeQuorum(_ context.Context, c *client, req *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	if err := c.checkCluster("describing the quorum"); err != nil {
		resp.ErrorCode, resp.ErrorMessage = adminError(err)
		return resp
	}
	all := ca.view.topics()
	term, id := ca.consensus.Term()
	leader := int32(-1)
	if m := all.brokers[id]; m != nil {
		leader = m.Broker
	}
	for _, a := range req.Topics {
		out := kmsg.NewDescribeQuorumResponseTopic()
		out.Topic = a.Topic
		for _, i := range a.Partitions {
			p := kmsg.NewDescribeQuorumResponseTopicPartition()
			p.Partition, p.LeaderID = i.Partition, -1
			if a.Topic != quorumTopic || i.Partition != 0 {
				p.ErrorCode, p.ErrorMessage = adminError(kerr.UnknownTopicOrPartition)
				out.Partitions = append(out.Partitions, p)
				continue
			}
			p.LeaderID, p.LeaderEpoch, p.HighWatermark = leader, int32(term), int64(all.state.Index)
			for _, m := range all.members() {
				r := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
				r.ReplicaID, r.ReplicaDirectoryID, r.LogEndOffset = m.Broker, idOf(m.Id, 0), -1 // nobody keeps count of the others
				if ids.NodeID(m.Id) == ca.view.self || m.Broker == leader {
					r.LogEndOffset = int64(all.state.Index)
				}
				p.CurrentVoters = append(p.CurrentVoters, r)
			}
			out.Partitions = append(out.Partitions, p)
		}
		resp.Topics = append(resp.Topics, out)
	}
	for _, m := range all.members() {
		b, node := brokerOf(m), kmsg.NewDescribeQuorumResponseNode()
		node.NodeID = b.id
		at := kmsg.NewDescribeQuorumResponseNodeListener()
		at.Name, at.Host, at.Port = securityProtocol(ca.tls, ca.view.Policy()), b.host, uint16(b.port)
		node.Listeners = []kmsg.DescribeQuorumResponseNodeListener{at}
		resp.Nodes = append(resp.Nodes, node)
	}
	return resp
}
