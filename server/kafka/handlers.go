package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/fault"
)

// api is one kind of request: the versions that Kafka 4.3 takes, what a client needs for it, and who answers it. run blocks until the answer is there; a
// nil answer ends the connection.
type api struct {
	min, max int16
	rule     rule // none: nobody may
	run      func(s *Server, ctx context.Context, c *client, req kmsg.Request) kmsg.Response
}

// on enters a handler with the range of versions that a broker of Kafka 4.3 advertises.
func on[Q kmsg.Request, R interface {
	comparable
	kmsg.Response
}](from, to int16, needs rule, fn func(*Server, context.Context, *client, Q) R) api {
	return api{min: from, max: to, rule: needs, run: func(s *Server, ctx context.Context, c *client, req kmsg.Request) kmsg.Response {
		var none R
		if resp := fn(s, ctx, c, req.(Q)); resp != none {
			return resp
		}
		return nil
	}}
}

// handlers has every request that is served. Those of a connection are served one after the other, but for Produce, of which several are under
// way at once (see conn.produce).
func handlers() map[int16]api {
	return map[int16]api{
		// Records.
		kmsg.Produce.Int16():              {min: 0, max: 13, rule: writes}, // see conn.produce
		kmsg.Fetch.Int16():                on(4, 18, reads, (*Server).fetch),
		kmsg.ListOffsets.Int16():          on(1, 11, reads, (*Server).listOffsets),
		kmsg.Metadata.Int16():             on(0, 13, sees, (*Server).metadata),
		kmsg.ApiVersions.Int16():          on(0, 4, anybody, (*Server).apiVersions),
		kmsg.OffsetForLeaderEpoch.Int16(): on(2, 4, reads, (*Server).offsetForLeaderEpoch),

		// Groups.
		kmsg.FindCoordinator.Int16(): on(0, 6, loggedIn, (*Server).findCoordinator),
		kmsg.JoinGroup.Int16():       on(0, 9, loggedIn, (*Server).joinGroup),
		kmsg.SyncGroup.Int16():       on(0, 5, loggedIn, (*Server).syncGroup),
		kmsg.Heartbeat.Int16():       on(0, 4, loggedIn, (*Server).heartbeat),
		kmsg.LeaveGroup.Int16():      on(0, 5, loggedIn, (*Server).leaveGroup),
		kmsg.OffsetCommit.Int16():    on(2, 10, reads, (*Server).offsetCommit),
		kmsg.OffsetFetch.Int16():     on(1, 10, reads, (*Server).offsetFetch),
		kmsg.DescribeGroups.Int16():  on(0, 6, loggedIn, (*Server).describeGroups),
		kmsg.ListGroups.Int16():      on(0, 5, loggedIn, (*Server).listGroups),
		kmsg.DeleteGroups.Int16():    on(0, 2, loggedIn, (*Server).deleteGroups),
		kmsg.OffsetDelete.Int16():    on(0, 0, reads, (*Server).offsetDelete),

		kmsg.ConsumerGroupHeartbeat.Int16(): on(0, 1, reads, (*Server).consumerGroupHeartbeat),
		kmsg.ConsumerGroupDescribe.Int16():  on(0, 1, loggedIn, (*Server).consumerGroupDescribe),

		// Share groups.
		kmsg.ShareGroupHeartbeat.Int16():       on(1, 1, reads, (*Server).shareGroupHeartbeat),
		kmsg.ShareGroupDescribe.Int16():        on(1, 1, loggedIn, (*Server).shareGroupDescribe),
		kmsg.ShareFetch.Int16():                on(1, 2, reads, (*Server).shareFetch),
		kmsg.ShareAcknowledge.Int16():          on(1, 2, reads, (*Server).shareAcknowledge),
		kmsg.DescribeShareGroupOffsets.Int16(): on(0, 1, sees, (*Server).describeShareGroupOffsets),
		kmsg.AlterShareGroupOffsets.Int16():    on(0, 0, reads, (*Server).alterShareGroupOffsets),
		kmsg.DeleteShareGroupOffsets.Int16():   on(0, 0, reads, (*Server).deleteShareGroupOffsets),

		// Transactions.
		kmsg.InitProducerID.Int16():       on(0, 5, loggedIn, (*Server).initProducerID),
		kmsg.AddPartitionsToTxn.Int16():   on(0, 5, writes, (*Server).addPartitionsToTxn),
		kmsg.AddOffsetsToTxn.Int16():      on(0, 4, loggedIn, (*Server).addOffsetsToTxn),
		kmsg.TxnOffsetCommit.Int16():      on(0, 5, reads, (*Server).txnOffsetCommit),
		kmsg.EndTxn.Int16():               on(0, 5, loggedIn, (*Server).endTxn),
		kmsg.DescribeProducers.Int16():    on(0, 0, reads, (*Server).describeProducers),
		kmsg.DescribeTransactions.Int16(): on(0, 0, loggedIn, (*Server).describeTransactions),
		kmsg.ListTransactions.Int16():     on(0, 2, loggedIn, (*Server).listTransactions),

		// Administration.
		kmsg.CreateTopics.Int16():               on(2, 7, creates, (*Server).createTopics),
		kmsg.DeleteTopics.Int16():               on(1, 6, owns, (*Server).deleteTopics),
		kmsg.DeleteRecords.Int16():              on(0, 2, owns, (*Server).deleteRecords),
		kmsg.CreatePartitions.Int16():           on(0, 3, owns, (*Server).createPartitions),
		kmsg.DescribeConfigs.Int16():            on(1, 4, sees, (*Server).describeConfigs),
		kmsg.AlterConfigs.Int16():               on(0, 2, owns, (*Server).alterConfigs),
		kmsg.IncrementalAlterConfigs.Int16():    on(0, 1, owns, (*Server).incrementalAlterConfigs),
		kmsg.ListConfigResources.Int16():        on(0, 1, sees, (*Server).listConfigResources),
		kmsg.DescribeCluster.Int16():            on(0, 2, loggedIn, (*Server).describeCluster),
		kmsg.DescribeLogDirs.Int16():            on(1, 5, observes, (*Server).describeLogDirs),
		kmsg.AlterReplicaLogDirs.Int16():        on(1, 2, commands, (*Server).alterReplicaLogDirs),
		kmsg.DescribeTopicPartitions.Int16():    on(0, 0, sees, (*Server).describeTopicPartitions),
		kmsg.AlterPartitionAssignments.Int16():  on(0, 1, commands, (*Server).alterPartitionAssignments),
		kmsg.ListPartitionReassignments.Int16(): on(0, 0, observes, (*Server).listPartitionReassignments),
		kmsg.ElectLeaders.Int16():               on(0, 2, commands, (*Server).electLeaders),
		kmsg.DescribeQuorum.Int16():             on(0, 2, observes, (*Server).describeQuorum),

		// Who may do what, and how much.
		kmsg.SASLHandshake.Int16():                on(0, 1, anybody, (*Server).saslHandshake),
		kmsg.SASLAuthenticate.Int16():             on(0, 2, anybody, (*Server).saslAuthenticate),
		kmsg.DescribeACLs.Int16():                 on(1, 3, observes, (*Server).describeACLs),
		kmsg.CreateACLs.Int16():                   on(1, 3, statements, (*Server).createACLs),
		kmsg.DeleteACLs.Int16():                   on(1, 3, statements, (*Server).deleteACLs),
		kmsg.DescribeClientQuotas.Int16():         on(0, 1, observes, (*Server).describeClientQuotas),
		kmsg.AlterClientQuotas.Int16():            on(0, 1, commands, (*Server).alterClientQuotas),
		kmsg.DescribeUserSCRAMCredentials.Int16(): on(0, 0, observes, (*Server).describeUserSCRAMCredentials),
		kmsg.AlterUserSCRAMCredentials.Int16():    on(0, 0, statements, (*Server).alterUserSCRAMCredentials),
	}
}

func keyName(key int16) string { return kmsg.NameForKey(key) }

// codesByName has Kafka's errors by their names, which may be reasons of our errors.
var codesByName = func() map[string]int16 {
	out := map[string]int16{}
	for code := int16(1); code < 200; code++ {
		if e := kerr.TypedErrorForCode(code); e.Code == code {
			out[e.Message] = code
		}
	}
	return out
}()

// codesByReason are those of reasons that have other names.
var codesByReason = map[string]int16{
	"OUT_OF_ORDER_SEQUENCE": kerr.OutOfOrderSequenceNumber.Code,
	"OUT_OF_SEQUENCE":       kerr.OutOfOrderSequenceNumber.Code,
	"DUPLICATE_SEQUENCE":    kerr.DuplicateSequenceNumber.Code,
	"UNKNOWN_PRODUCER":      kerr.UnknownProducerID.Code,
	"MIN_IN_SYNC":           kerr.NotEnoughReplicas.Code,
	"BATCH_CHECKSUM":        kerr.CorruptMessage.Code,
	"BATCH_MALFORMED":       kerr.InvalidRecord.Code,
	"MISPLACED_KEY":         kerr.InvalidRecord.Code,
	"UNKNOWN_STREAM":        kerr.UnknownTopicOrPartition.Code,
}

// codesByKind are those of all other errors. Clients try again where ours may be retried, and look for the leader where another may have it.
var codesByKind = map[fault.Kind]int16{
	fault.Internal:    kerr.UnknownServerError.Code,
	fault.Invalid:     kerr.InvalidRequest.Code,
	fault.NotFound:    kerr.UnknownTopicOrPartition.Code,
	fault.Exists:      kerr.TopicAlreadyExists.Code,
	fault.Conflict:    kerr.InvalidRequest.Code,
	fault.NotPrimary:  kerr.NotLeaderForPartition.Code,
	fault.Stale:       kerr.NotLeaderForPartition.Code,
	fault.Unavailable: kerr.LeaderNotAvailable.Code,
	fault.Exhausted:   kerr.RequestTimedOut.Code,
	fault.TooLarge:    kerr.MessageTooLarge.Code,
	fault.Unsupported: kerr.InvalidRequest.Code,
	fault.Corrupted:   kerr.KafkaStorageError.Code,
	fault.Canceled:    kerr.RequestTimedOut.Code,
	fault.Deadline:    kerr.RequestTimedOut.Code,

	fault.Unauthenticated: kerr.SaslAuthenticationFailed.Code,
	fault.Denied:          kerr.TopicAuthorizationFailed.Code,
}

// errorCode returns Kafka's code for an error: that of a kerr.Error, the one that is named like the error's reason, or that of its kind.
// 0 for nil.
func errorCode(err error) int16 {
	if err == nil {
		return 0
	}
	var own *kerr.Error
	if errors.As(err, &own) {
		return own.Code
	}
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return kerr.RequestTimedOut.Code
	}
	reason := fault.ReasonOf(err)
	if code, ok := codesByReason[reason]; ok {
		return code
	}
	if code, ok := codesByName[reason]; ok {
		return code
	}
	return codesByKind[fault.KindOf(err)]
}
