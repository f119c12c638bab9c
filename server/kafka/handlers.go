package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/fault"
)

// api describes one type of request: the versions that Kafka 4.3 accepts, the privileges that it needs, and its handler. run blocks until the response
// is ready. A nil response closes the connection.
type api struct {
	min, max int16
	rule     rule // the zero rule denies the request
	run      func(ctx context.Context, conn *conn, c *client, req kmsg.Request) kmsg.Response
}

// on returns the api for a handler, with the range of versions that a broker of Kafka 4.3 advertises.
func on[Q kmsg.Request, R interface {
	comparable
	kmsg.Response
}](from, to int16, needs rule, fn func(context.Context, *client, Q) R) api {
	return api{min: from, max: to, rule: needs, run: func(ctx context.Context, _ *conn, c *client, req kmsg.Request) kmsg.Response {
		var none R
		if resp := fn(ctx, c, req.(Q)); resp != none {
			return resp
		}
		return nil
	}}
}

// onLogin is on for a step of authentication. Only such a handler receives the whole connection, whose identity it changes.
func onLogin[Q kmsg.Request, R kmsg.Response](from, to int16, fn func(*conn, context.Context, Q) R) api {
	return api{min: from, max: to, rule: anybody, run: func(ctx context.Context, conn *conn, _ *client, req kmsg.Request) kmsg.Response {
		return fn(conn, ctx, req.(Q))
	}}
}

// handlerTable returns the supported requests. A connection's requests are served one at a time, except that several Produce requests can be in progress (see
// conn.produce).
func (s *Server) handlerTable() map[int16]api {
	p := s.parts
	return map[int16]api{
		// Records.
		kmsg.Produce.Int16():              {min: 0, max: 13, rule: writes}, // see conn.produce
		kmsg.Fetch.Int16():                on(4, 18, reads, p.fetch),
		kmsg.ListOffsets.Int16():          on(1, 11, reads, p.offsets.listOffsets),
		kmsg.Metadata.Int16():             on(0, 13, sees, p.metadata.metadata),
		kmsg.ApiVersions.Int16():          on(0, 4, anybody, s.apiVersions),
		kmsg.OffsetForLeaderEpoch.Int16(): on(2, 4, reads, p.offsets.offsetForLeaderEpoch),

		// Groups.
		kmsg.FindCoordinator.Int16(): on(0, 6, loggedIn, p.metadata.findCoordinator),
		kmsg.JoinGroup.Int16():       on(0, 9, loggedIn, p.groups.joinGroup),
		kmsg.SyncGroup.Int16():       on(0, 5, loggedIn, p.groups.syncGroup),
		kmsg.Heartbeat.Int16():       on(0, 4, loggedIn, p.groups.heartbeat),
		kmsg.LeaveGroup.Int16():      on(0, 5, loggedIn, p.groups.leaveGroup),
		kmsg.OffsetCommit.Int16():    on(2, 10, reads, p.groups.offsetCommit),
		kmsg.OffsetFetch.Int16():     on(1, 10, reads, p.groups.offsetFetch),
		kmsg.DescribeGroups.Int16():  on(0, 6, loggedIn, p.groups.describeGroups),
		kmsg.ListGroups.Int16():      on(0, 5, loggedIn, p.groups.listGroups),
		kmsg.DeleteGroups.Int16():    on(0, 2, loggedIn, p.groupAdmin.deleteGroups),
		kmsg.OffsetDelete.Int16():    on(0, 0, reads, p.groups.offsetDelete),

		kmsg.ConsumerGroupHeartbeat.Int16(): on(0, 1, reads, p.groups.consumerGroupHeartbeat),
		kmsg.ConsumerGroupDescribe.Int16():  on(0, 1, loggedIn, p.groups.consumerGroupDescribe),

		// Share groups.
		kmsg.ShareGroupHeartbeat.Int16():       on(1, 1, reads, p.shares.shareGroupHeartbeat),
		kmsg.ShareGroupDescribe.Int16():        on(1, 1, loggedIn, p.shares.shareGroupDescribe),
		kmsg.ShareFetch.Int16():                on(1, 2, reads, p.shareFetches.shareFetch),
		kmsg.ShareAcknowledge.Int16():          on(1, 2, reads, p.shareFetches.shareAcknowledge),
		kmsg.DescribeShareGroupOffsets.Int16(): on(0, 1, sees, p.shares.describeShareGroupOffsets),
		kmsg.AlterShareGroupOffsets.Int16():    on(0, 0, reads, p.shares.alterShareGroupOffsets),
		kmsg.DeleteShareGroupOffsets.Int16():   on(0, 0, reads, p.shares.deleteShareGroupOffsets),

		// Transactions.
		kmsg.InitProducerID.Int16():       on(0, 5, loggedIn, p.transactions.initProducerID),
		kmsg.AddPartitionsToTxn.Int16():   on(0, 5, writes, p.transactions.addPartitionsToTxn),
		kmsg.AddOffsetsToTxn.Int16():      on(0, 4, loggedIn, p.transactions.addOffsetsToTxn),
		kmsg.TxnOffsetCommit.Int16():      on(0, 5, reads, p.participant.txnOffsetCommit),
		kmsg.EndTxn.Int16():               on(0, 5, loggedIn, p.transactions.endTxn),
		kmsg.DescribeProducers.Int16():    on(0, 0, reads, p.produce.describeProducers),
		kmsg.DescribeTransactions.Int16(): on(0, 0, loggedIn, p.transactions.describeTransactions),
		kmsg.ListTransactions.Int16():     on(0, 2, loggedIn, p.transactions.listTransactions),

		// Administration.
		kmsg.CreateTopics.Int16():               on(2, 7, creates, p.topicAdmin.createTopics),
		kmsg.DeleteTopics.Int16():               on(1, 6, owns, p.topicAdmin.deleteTopics),
		kmsg.DeleteRecords.Int16():              on(0, 2, owns, p.topicAdmin.deleteRecords),
		kmsg.CreatePartitions.Int16():           on(0, 3, owns, p.topicAdmin.createPartitions),
		kmsg.DescribeConfigs.Int16():            on(1, 4, sees, p.configAdmin.describeConfigs),
		kmsg.AlterConfigs.Int16():               on(0, 2, owns, p.configAdmin.alterConfigs),
		kmsg.IncrementalAlterConfigs.Int16():    on(0, 1, owns, p.configAdmin.incrementalAlterConfigs),
		kmsg.ListConfigResources.Int16():        on(0, 1, sees, p.configAdmin.listConfigResources),
		kmsg.DescribeCluster.Int16():            on(0, 2, loggedIn, p.metadata.describeCluster),
		kmsg.DescribeLogDirs.Int16():            on(1, 5, observes, p.clusterAdmin.describeLogDirs),
		kmsg.AlterReplicaLogDirs.Int16():        on(1, 2, commands, p.clusterAdmin.alterReplicaLogDirs),
		kmsg.DescribeTopicPartitions.Int16():    on(0, 0, sees, p.clusterAdmin.describeTopicPartitions),
		kmsg.AlterPartitionAssignments.Int16():  on(0, 1, commands, p.clusterAdmin.alterPartitionAssignments),
		kmsg.ListPartitionReassignments.Int16(): on(0, 0, observes, p.clusterAdmin.listPartitionReassignments),
		kmsg.ElectLeaders.Int16():               on(0, 2, commands, p.clusterAdmin.electLeaders),
		kmsg.DescribeQuorum.Int16():             on(0, 2, observes, p.clusterAdmin.describeQuorum),

		// Who may do what, and how much.
		kmsg.SASLHandshake.Int16():                onLogin(0, 1, (*conn).saslHandshake),
		kmsg.SASLAuthenticate.Int16():             onLogin(0, 2, (*conn).saslAuthenticate),
		kmsg.DescribeACLs.Int16():                 on(1, 3, observes, p.securityAdmin.describeACLs),
		kmsg.CreateACLs.Int16():                   on(1, 3, statements, p.securityAdmin.createACLs),
		kmsg.DeleteACLs.Int16():                   on(1, 3, statements, p.securityAdmin.deleteACLs),
		kmsg.DescribeClientQuotas.Int16():         on(0, 1, observes, p.securityAdmin.describeClientQuotas),
		kmsg.AlterClientQuotas.Int16():            on(0, 1, commands, p.securityAdmin.alterClientQuotas),
		kmsg.DescribeUserSCRAMCredentials.Int16(): on(0, 0, observes, p.securityAdmin.describeUserSCRAMCredentials),
		kmsg.AlterUserSCRAMCredentials.Int16():    on(0, 0, statements, p.securityAdmin.alterUserSCRAMCredentials),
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
