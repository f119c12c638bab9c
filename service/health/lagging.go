package health

import "fmt"

func laggingNode(node string) Problem {
	return Problem{Name: NodeSlow, Object: node, Severity: Warning,
		Text: fmt.Sprintf("node %s is slow: it acknowledges writes much later than the other replicas, so commits bypass it where a majority remains, "+
			"and its primaries move to other nodes", node),
		Advice: "check its CPU limit, disk and network; it returns automatically once it keeps up"}
}

func lossyNode(node string) Problem {
	return Problem{Name: NodeSlow, Object: node, Severity: Warning,
		Text:   fmt.Sprintf("node %s is slow: its links lose packets, so commits bypass it where a majority remains, and its primaries move to other nodes", node),
		Advice: "check its network interface, cable and switch port; it returns automatically once the loss has ended"}
}

func delayingNode(node, how string) Problem {
	return Problem{Name: NodeSlow, Object: node, Severity: Warning, Text: fmt.Sprintf("node %s is slow: %s", node, how),
		Advice: fmt.Sprintf(`check its CPU limit, disk and network, or move its replicas with "millrace cluster drain %s"`, node)}
}
