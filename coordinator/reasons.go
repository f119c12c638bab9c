package coordinator

// Reasons of the coordinator's errors. Clients rely on their values. Package catalog has those of rejected commands.
const (
	ReasonNotLeader      = "NOT_LEADER"      // this node is not the leader
	ReasonNoLeader       = "NO_LEADER"       // no leader is known
	ReasonOutcomeUnknown = "OUTCOME_UNKNOWN" // the leader was lost during the command, which may have taken effect
	ReasonOutlived       = "OUTLIVED"        // the cluster was recovered without this node
	ReasonNoRoom         = "NO_ROOM"         // the node is waiting for free disk space and serves nothing
	ReasonDiverged       = "DIVERGED"        // the node's history conflicts with its cluster's, and it serves nothing
	ReasonSecondCluster  = "SECOND_CLUSTER"  // a node of the member's name runs a cluster of its own at the member's address
	reasonWrongNode      = "WRONG_NODE"      // another node now listens at the member's address
)
