package kafka

import (
	"net"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// broker is a node as clients are told of it.
type broker struct {
	id   int32
	host string
	port int32
	rack *string
}

func brokerOf(m *internalv1.Member) broker {
	host, port, _ := net.SplitHostPort(m.Kafka)
	n, _ := strconv.Atoi(port)
	b := broker{id: m.Broker, host: host, port: int32(n)}
	if m.Zone != "" {
		b.rack = &m.Zone
	}
	return b
}

// leaders collects who leads the partitions that a request has sought here in vain, so that the client can go there at once.
type leaders struct {
	view    *clusterView
	brokers []broker // of those that were found
}

// of returns a partition's leader and epoch; -1 and -1 while there is none but this node.
func (l *leaders) of(name string, id topicID, i int32) (leader, epoch int32) {
	all := l.view.topics()
	t := all.find(name, id)
	if t == nil || !t.has(i) {
		return -1, -1
	}
	m := all.brokers[ids.NodeID(t.config(int(i)).Primary)]
	if m == nil || m.Id == string(l.view.self) {
		return -1, -1
	}
	if !slices.ContainsFunc(l.brokers, func(b broker) bool { return b.id == m.Broker }) {
		l.brokers = append(l.brokers, brokerOf(m))
	}
	return t.leader(int(i))
}
