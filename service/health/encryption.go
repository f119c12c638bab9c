package health

import (
	"fmt"
	"slices"
	"strings"
)

// Names of the problems with encryption at rest.
const (
	NodeUnencrypted = "node_unencrypted"
	KeyFailing      = "encryption_key_failing"
	KeysDiffer      = "encryption_keys_differ"
)

func encryptionProblems(nodes []Node) (out []Problem) {
	encrypted := slices.ContainsFunc(nodes, func(n Node) bool { return n.Key != "" && n.Key != "off" })
	fingerprints, holders := map[string]bool{}, []string{}
	for _, n := range nodes {
		switch {
		case !encrypted || n.Key == "" || n.Key == "starting":
		case n.Key == "off":
			out = append(out, Problem{Name: NodeUnencrypted, Object: n.Name, Severity: Critical,
				Text:   fmt.Sprintf("the cluster is encrypted, but node %s has no key, and stores its data unencrypted", n.Name),
				Advice: "restart it with --encryption-key-file or --encryption-key-command; then run millrace encrypt for the archive, if there is one"})
		case strings.HasPrefix(n.Key, "failing"):
			out = append(out, Problem{Name: KeyFailing, Object: n.Name, Severity: Critical,
				Text:   fmt.Sprintf("node %s cannot read or apply its encryption keys, and may not be able to restart", n.Name),
				Advice: "see the node's log; its key file or command must still return the current key, and the archive must be reachable"})
		default:
			fingerprints[n.Key], holders = true, append(holders, n.Name+" has "+n.Key)
		}
	}
	if len(fingerprints) > 1 {
		out = append(out, Problem{Name: KeysDiffer, Severity: Warning, Text: "the nodes have different encryption keys: " + list(holders),
			Advice: "put the same key first on every node, above the key that the node has now"})
	}
	return out
}
