package catalog

import (
	"fmt"
	"maps"
	"strconv"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// RestoredIdentity is the identity that a source or sink had before a restore. Its replication slot, subscription or stored tick in the other system is
// named after it. With a new identity, a sink would write a stream's records again and leave deleted rows behind.
type RestoredIdentity struct {
	ID string // "<cluster ID>/<object ID>" in the cluster that created it
	// Epochs exceeds the epochs of the sink's writers in the cluster that took the backup; see FirstEpoch.
	Epochs int64
	// Tick is the tick of the backup. A target may have received later changes that this cluster lacks.
	Tick ids.Tick
}

// The identity is stored in the connector's options, under names that no statement can set.
const (
	restoredID     = "restored.id"
	restoredEpochs = "restored.epochs"
	restoredTick   = "restored.tick"

	// epochsGap exceeds the number of writers that any sink has had.
	epochsGap = 1 << 32
)

// RestoredIdentityOf returns a connector's identity before a restore, or the zero value if it was created in this cluster.
func RestoredIdentityOf(c *internalv1.Connector) RestoredIdentity {
	epochs, _ := strconv.ParseInt(c.GetOptions()[restoredEpochs], 10, 64) // a missing option yields 0
	tick, _ := strconv.ParseUint(c.GetOptions()[restoredTick], 10, 64)
	return RestoredIdentity{ID: c.GetOptions()[restoredID], Epochs: epochs, Tick: ids.Tick(tick)}
}

// FirstEpoch returns the number that is added to the epochs of a sink's writers, so that they fence those of all earlier clusters. The backup
// cannot know which clusters were restored since, so the number rises with the time of the restore. It is final once AwaitsFirstTick is false.
func FirstEpoch(st *internalv1.ClusterState, c *internalv1.Connector) int64 {
	was := RestoredIdentityOf(c)
	if was.ID == "" || len(st.LostTicks) == 0 {
		return was.Epochs
	}
	return max(was.Epochs, int64(st.LostTicks[len(st.LostTicks)-1].Through))
}

// ConnectorID returns the permanent identifier of a source or sink in other systems.
func ConnectorID(st *internalv1.ClusterState, c *internalv1.Connector, object uint64) string {
	if was := RestoredIdentityOf(c); was.ID != "" {
		return was.ID
	}
	return fmt.Sprintf("%s/%d", st.ClusterId, object)
}

// StatedOptions returns a connector's options without the internal ones.
func StatedOptions(c *internalv1.Connector) map[string]string {
	if c.GetOptions()[restoredID] == "" {
		return c.GetOptions()
	}
	out := maps.Clone(c.Options)
	for _, name := range []string{restoredID, restoredEpochs, restoredTick} {
		delete(out, name)
	}
	return out
}

// keepIdentity stores a connector's identity in the cluster st in its options.
func keepIdentity(st *internalv1.ClusterState, c *internalv1.Connector, object uint64, at ids.Tick) {
	if c == nil {
		return
	}
	id, epochs := ConnectorID(st, c, object), RestoredIdentityOf(c).Epochs+epochsGap
	if c.Options == nil {
		c.Options = map[string]string{}
	}
	c.Options[restoredID], c.Options[restoredEpochs], c.Options[restoredTick] = id, strconv.FormatInt(epochs, 10), strconv.FormatUint(uint64(at), 10)
}
