package coordinator

import (
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// Encrypted reports whether this node or another running member has an encryption key.
func (c *Coordinator) Encrypted() bool {
	return c.cfg.Encrypted || slices.ContainsFunc(c.State().Members, func(m *internalv1.Member) bool {
		peer, _ := c.findPeer(ids.NodeID(m.Id))
		return m.State != removed && peer.GetEncrypted()
	})
}

// checkEncryption refuses a new node without a key before it receives anything from an encrypted cluster. An existing member may restart
// without one, because a cluster is encrypted node by node.
func (c *Coordinator) checkEncryption(m *internalv1.Member) error {
	if _, member := catalog.FindMember(c.State(), m.Id); member != nil || !c.Encrypted() {
		return nil
	}
	switch peer, ok := c.findPeer(ids.NodeID(m.Id)); {
	case !ok:
		return fault.New(fault.Unavailable, "the leader does not know yet whether node %q has an encryption key", catalog.OneLine(m.Name))
	case peer.Encrypted != nil && !peer.GetEncrypted():
		return fault.New(fault.Conflict, "the cluster is encrypted, but node %q has no key; start it with --encryption-key-file or --encryption-key-command", catalog.OneLine(m.Name))
	}
	return nil
}
