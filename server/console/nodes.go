package console

import (
	"context"
	"fmt"
	"slices"
	"time"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

const (
	// highUse is the share of a resource above which its meter is marked.
	highUse = 0.9
	// certificateWarning is how long before its expiry a certificate is marked.
	certificateWarning = 30 * 24 * time.Hour
)

func (h *clusterHandler) nodeResources(ctx context.Context) (*listing, error) {
	return h.resources.get(ctx, func(ctx context.Context) (*listing, error) {
		l, err := h.sql.list(ctx, "SHOW NODES")
		l.Rows = slices.DeleteFunc(l.Rows, func(row entry) bool { return row["state"] == "removed" })
		return l, err
	})
}

// members returns the nodes that have not been removed.
func members(d *millracev1.DescribeResponse) []*millracev1.Node {
	return slices.DeleteFunc(slices.Clone(d.Nodes), func(n *millracev1.Node) bool { return n.State == "removed" })
}

// usage is a node's use of one resource.
type usage struct {
	Label, Used, Of string
	Share           float64 // from 0 to 1
}

// High reports whether the resource is nearly exhausted.
func (u *usage) High() bool { return u.Share > highUse }

// nodeUsage is a node's row of SHOW NODES. A resource is nil if the node did not report it.
type nodeUsage struct {
	Row               entry
	CPU, Memory, Disk *usage
	CertificateMark   string // empty unless the certificate needs attention
}

// Usage returns the resources of the node with a name.
func (p *clusterPage) Usage(name string) nodeUsage {
	var n nodeUsage
	if p.Resources != nil {
		n.Row = p.Resources.find("name", name)
	}
	row := n.Row
	if cores := row.Number("cpus"); cores > 0 && row.Has("cpu") {
		share := min(1, row.Number("cpu")/cores)
		n.CPU = &usage{"CPU", fmt.Sprintf("%.0f%%", 100*share), plural(int(cores), "core", "cores"), share}
	}
	if limit := row.Number("memory_limit_bytes"); limit > 0 {
		n.Memory = &usage{"Memory", row.Size("memory_bytes"), row.Size("memory_limit_bytes"), min(1, row.Number("memory_bytes")/limit)}
	}
	if size := row.Number("disk_bytes"); size > 0 {
		used := size - row.Number("disk_free_bytes")
		n.Disk = &usage{"Disk", bytesText(used), row.Size("disk_bytes"), used / size}
	}
	if row.Past("certificate_expires") {
		n.CertificateMark = "critical"
	} else if row.Has("certificate_expires") && time.Until(timeOf(row["certificate_expires"])) < certificateWarning {
		n.CertificateMark = "warning"
	}
	return n
}
