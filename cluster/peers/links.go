package peers

import (
	"net"

	"google.golang.org/grpc/connectivity"

	"github.com/millrace/millrace/internal/network"
)

// lossSample is the number of segments from which a link's loss is computed.
const lossSample = 100

// lossMeter measures the packet loss of one gRPC connection, through the TCP connections that it uses in turn.
type lossMeter struct {
	socket     net.Conn // nil before the first connection
	sent, lost uint32   // the socket's counts when the current sample began
	loss       float32  // of the last sample
	age        int      // calls of measure since then
	measured   bool
}

// maxSampleAge is the number of measurements for which a sample stays valid. A lossy link sends slowly, and so needs longer for the next one.
const maxSampleAge = 10

// measure returns the fraction of recent segments that were lost, unless too few were sent.
func (m *lossMeter) measure() (loss float32, ok bool) {
	m.age++
	if sent, lost, ok := network.Segments(m.socket); ok && sent-m.sent >= lossSample {
		// The count of lost segments falls when a retransmission turns out to be a duplicate.
		m.loss = float32(max(int32(lost-m.lost), 0)) / float32(sent-m.sent)
		m.sent, m.lost, m.age, m.measured = sent, lost, 0, true
	}
	return m.loss, m.measured && m.age < maxSampleAge
}

// Links returns the members to which a connection is failing, and the packet loss of the links that have traffic. It covers every use of the pool:
// replication, the exchange between views, and queries. Call it about once a second.
//
// gRPC keeps reconnecting a failed connection that nothing uses any more, so a link is reported for exactly as long as it is broken.
func (p *Pool) Links() (unreached []string, loss map[string]float32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	failing := map[string]bool{}
	for use, c := range p.conns {
		node := string(use.node)
		if c.conn.GetState() == connectivity.TransientFailure && !failing[node] {
			failing[node], unreached = true, append(unreached, node)
		}
		if use.queries { // the other connection has steadier traffic over the same link
			continue
		}
		if share, ok := c.loss.measure(); ok {
			if loss == nil {
				loss = map[string]float32{}
			}
			loss[node] = share
		}
	}
	return unreached, loss
}
