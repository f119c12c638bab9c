package catalog

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Cluster versions, one per release. ClusterState.Version is the version that the cluster has reached. The leader raises it to CurrentVersion once every
// member runs this release, and until then no node stores or sends anything that the previous release would misread.
//
// The numbers have gaps because the first two releases counted single changes. Their states and commands can have any version from 1 up to that of the
// release, and all of these are readable. docs/contributing.md describes how a release changes this list.
const (
	release01 = 3  // commit 47d7088
	release02 = 16 // commit bf9dab99
	release03 = 17 // commit 20086f11
	release04 = 18 // commit 4eaa22e0
	release05 = 19 // commit 14ea9513
	release06 = 20

	// CurrentVersion is the cluster version of this binary.
	CurrentVersion = release06
	// PreviousVersion is the floor for running nodes: a rolling upgrade is supported from this version only.
	PreviousVersion = release05
)

// releases names the earlier releases, in ascending order.
var releases = []struct {
	version uint32
	name    string
}{
	{release01, "0.1.0"},
	{release02, "0.2.0"},
	{release03, "0.3.0"},
	{release04, "0.4.0"},
	{release05, "0.5.0"},
}

// ReleaseName returns the name of the earliest release that understands a cluster version. It is empty for CurrentVersion and later ones.
func ReleaseName(clusterVersion uint32) string {
	for _, r := range releases {
		if clusterVersion <= r.version {
			return r.name
		}
	}
	return ""
}

// ReasonOlderNode is the reason with which a new feature is rejected while the cluster is not fully upgraded.
const ReasonOlderNode = "OLDER_NODE"

// Upgraded reports whether every member runs this release, so that its features and formats may be used. Once true, it stays true.
func Upgraded(st *internalv1.ClusterState) bool { return st.GetVersion() >= CurrentVersion }

// AwaitsMigration reports whether a state is older than PreviousVersion. A node has such states after it has opened the data directory of an
// earlier release, until the first leader has raised the version. Only the catalog and the coordinator may use them.
func AwaitsMigration(st *internalv1.ClusterState) bool {
	return st.ClusterId != "" && st.Version < PreviousVersion
}

// RequireUpgrade returns an error that names the feature unless the cluster is Upgraded. The coordinator's method of the same name also names the
// node that is not upgraded.
func RequireUpgrade(st *internalv1.ClusterState, feature string) error {
	if Upgraded(st) {
		return nil
	}
	return fault.New(fault.Unsupported, "%s is not available until all nodes are upgraded; SHOW NODES lists their versions", feature).WithReason(ReasonOlderNode)
}

// CommandVersion returns the version with which the leader stamps cmd. Applying a command raises the cluster to its version, and stops a node that does
// not know that version.
func CommandVersion(st *internalv1.ClusterState, cmd *internalv1.Command) uint32 {
	if cmd.GetBootstrap() != nil || cmd.GetRaiseVersion() != nil {
		return CurrentVersion
	}
	// Only RaiseVersion takes a state past release03, because that step migrates its objects.
	return max(st.Version, release03)
}

// CheckFormat rejects a message that a later release wrote: one whose version exceeds newest, or that contains an unknown field or enum value.
// what names the message in the error.
func CheckFormat(what string, m proto.Message, has, newest uint32) error {
	if has <= newest && walk(m.ProtoReflect(), func(protoreflect.Descriptor, protoreflect.Value) bool { return true }) {
		return nil
	}
	return version.Newer(what, int(has), int(newest))
}
