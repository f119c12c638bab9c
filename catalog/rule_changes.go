package catalog

import internalv1 "github.com/millrace/millrace/proto/internalv1"

// A ruleChange is a change of what a command does. Its value is the first cluster version that has it.
//
// Nodes replay the commands of earlier releases from their Raft logs, and must compute the states that those releases computed. A rule therefore
// asks for each of its changes by name, and keeps its earlier branch. The comments below describe those branches.
type ruleChange uint32

// Changes in 0.3.0.
const (
	higherObjectLimit    ruleChange = release03 // the limit was previousMaxObjects
	javaScriptRole       ruleChange = release03 // a command that named the role was rejected
	keylessPartitionByID ruleChange = release03 // rows without a key were always in partition 0
	readersKeepOldRows   ruleChange = release03 // the readers of an altered table moved to its new rows
	replacementGroups    ruleChange = release03 // DROP removed only the hidden versions of the dropped views
	swapsRecordLastTick  ruleChange = release03 // a swap did not set ViewDef.LastTick
	topicExtents         ruleChange = release03 // added partitions continued the formula of the first ones
)

// Changes in 0.4.0.
const (
	backupsHaveReservedNumbers     ruleChange = release04 // a backup's counters could be behind its rows
	changeStreamsFollowPrivileges  ruleChange = release04 // REVOKE and OWNER TO did not reach a relation's change stream
	columnNamesMustResolve         ruleChange = release04 // a column could name a missing sequence or type
	connectorsChangeDuringRebuilds ruleChange = release04 // altering the connector failed while a table's rows were rebuilt
	defaultsFollowAdoptedSequences ruleChange = release04 // a call of nextval from before CREATE SCHEMA had adopted the sequence was overlooked
	displacedAlertsDropHiddenViews ruleChange = release04 // a displaced built-in alert left its topic and its replaced versions
	formerNames                    ruleChange = release04 // a renamed log did not record its earlier names
	geoJSONAltitudes               ruleChange = release04 // new schemas rejected altitudes
	laterFunctionsAreHidden        ruleChange = release04 // a new function could take over the calls in stored expressions
	maxAheadChangesAreRecorded     ruleChange = release04 // StreamDef.MaxAheadSince was not set
	readersFollowWiderTypes        ruleChange = release04 // views kept their declarations when a column's type was widened
	rebuildsBlockAmendments        ruleChange = release04 // a table's sequences and types could change while its rows were rebuilt
	recordedJobs                   ruleChange = release04 // the state had no jobs
	replacedAlertsReleaseReceivers ruleChange = release04 // a replaced alert kept the name of a dropped receiver
	replacedRowsReleaseTypes       ruleChange = release04 // replaced rows counted as users of a type
	replacedViewsInInputOrder      ruleChange = release04 // replaced views were in the order of their IDs, which differs after a widening
)

// Changes in 0.5.0.
const (
	alteredColumnsPinPlans            ruleChange = release05 // a replaced view blocked the change of a column, and no view kept its schema
	commandHistory                    ruleChange = release05 // nodes kept no record of the commands that they had applied
	defaultGrantsAreWithheld          ruleChange = release05 // default privileges applied at once, also to the cluster's own relations
	deploymentsUpdateReads            ruleChange = release05 // a deployed view kept the ViewDef.Reads with which it was staged
	erasuresNameTheirCluster          ruleChange = release05 // Erasure.Cluster was not set
	forcedRecoveriesAreRecorded       ruleChange = release05 // ClusterState.ForcedTicks was not set
	supersededSubscriptionsAreDropped ruleChange = release05 // they remained, and kept their backlog
	usedNamesAreRecorded              ruleChange = release05 // ClusterState.UsedNames was not set
)

// Changes in 0.6.0.
const (
	coordinatorsFollowGrowth ruleChange = release06 // names were hashed to the original partitions only
	moderateDefaultWidth     ruleChange = release06 // new objects had all partitions, in a cluster of any size
	narrowObjectsSpread      ruleChange = release06 // tables and views occupied the lowest partitions
	shortestReals            ruleChange = release06 // new schemas did not set Reading.ShortestReals
)

// has reports whether a change applies to the command.
func (cmd header) has(change ruleChange) bool { return cmd.Version >= uint32(change) }

// stateHas reports whether a change applies to a state. It differs from header.has during a command that raises the version, so a rule must
// never switch between the two.
func stateHas(st *internalv1.ClusterState, change ruleChange) bool {
	return st.GetVersion() >= uint32(change)
}
