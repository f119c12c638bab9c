package kafka

import (
	"strings"

	"github.com/millrace/millrace/internal/access"
)

// ownerWith is access.Policy.OwnerAfterUse for the client of a group or transactional ID, whose login may have ended.
func (cv *clusterView) ownerWith(is access.Identity, owner uint64) (now uint64, ok bool) {
	p := cv.Policy()
	if p.Standing(is) != nil {
		return owner, false
	}
	return p.OwnerAfterUse(is.Role, owner)
}

// observes reports whether a client may see the objects of other roles.
func (cv *clusterView) observes(is access.Identity) bool { return cv.Policy().Monitor(is, "") == nil }

// mayUse tells whether somebody may change what a group or transactional id of a name has. Some are the cluster's own.
func mayUse(is access.Identity, name string) bool {
	return is.How == access.ByNode || !strings.HasPrefix(name, ownPrefix)
}

// admits tells whether somebody may use the group, which makes it his if it was nobody's, or may look at it. The lock is held.
func (g *consumerGroup) admits(is access.Identity, uses bool) bool {
	gc := g.lead.coord
	owner, ok := gc.view.ownerWith(is, g.owner)
	if ok = ok && (owner == g.owner || g.readableBy(is)); ok && uses {
		g.owner = owner
	}
	return ok || !uses && gc.view.observes(is)
}

// readableBy tells whether somebody may read all that a group has read: nobody takes a group over that he has nothing to do with.
func (g *consumerGroup) readableBy(is access.Identity) bool {
	p, topics := g.lead.coord.view.Policy(), g.lead.coord.view.topics()
	for at, o := range g.offsets {
		if topic := topics.ownerOf(at, o); topic != nil {
			at.topic = topic.name
		}
		if p.Check(is, access.Select, relation(at.topic)) != nil {
			return false
		}
	}
	return true
}

// loadOwner takes over what the journal says. A role that is gone has left the group to the next.
func (g *consumerGroup) loadOwner(owner uint64) {
	if owner != 0 && g.lead.coord.view.Policy().RoleByID(g.owner) == nil {
		g.owner = owner
	}
}
