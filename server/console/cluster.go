package console

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/health"
)

// clusterHandler serves the cluster page, and drains and removes nodes. Its cache has its own lock.
type clusterHandler struct {
	node    string // this node's name
	sql     *sqlRunner
	status  *clusterStatus
	backend interface {
		visibility
		Drain(context.Context, *millracev1.DrainRequest) (*millracev1.DrainResponse, error)
		Remove(context.Context, *millracev1.RemoveRequest) (*millracev1.RemoveResponse, error)
	}
	log       *slog.Logger
	resources *roleCache[*listing] // SHOW NODES
}

// clusterPage is the nodes, what they hold, and what moves between them.
type clusterPage struct {
	*millracev1.DescribeResponse
	Zones   []zone
	Left    time.Duration // until the moves are done; 0: not known
	Confirm string        // the node that is to be drained or removed, as the URL says
	Do      string        // drain or remove
	Warning string        // of the redundancy that the drain loses
	Self    bool          // Confirm serves this page
	Others  []nodeLink    // the consoles of the other nodes, if Self is set
	Error   string        // of the form
	Serving int           // nodes
	Away    int           // nodes that don't answer
	Drained int           // nodes that hold nothing, and may be stopped
	Columns []string      // nodes, of Grid
	Grid    []gridLine
	Hidden  int // partitions that Grid leaves out
	Lacking int // those of them that are not fully replicated

	Resources *listing // SHOW NODES
}

// gridLine is a partition with what each node has of it: primary, replica, behind or nothing.
type gridLine struct {
	ID    uint32
	Cells []string
	Bytes uint64
	whole bool
}

// gridRows bounds the partitions that are shown.
const gridRows = 64

type zone struct {
	Name  string // empty: none was given
	Nodes []*millracev1.Node
}

func (h *clusterHandler) loadCluster(r *http.Request) (any, error) {
	p := &clusterPage{}
	var g errgroup.Group // an unreachable node is waited for only once
	if h.backend.Sees(r.Context(), "") {
		g.Go(func() (err error) { p.Resources, err = h.nodeResources(r.Context()); return err })
	}
	d, err := h.status.describe(r.Context())
	if err = cmp.Or(g.Wait(), err); err != nil {
		return nil, err
	}
	p.DescribeResponse = d
	h.confirm(r, p)
	byZone := map[string][]*millracev1.Node{}
	for _, n := range d.Nodes {
		switch n.State {
		case "removed":
			continue
		case "suspect", "dead":
			p.Away++
		case "drained":
			p.Drained++
		default:
			p.Serving++
		}
		byZone[n.Zone] = append(byZone[n.Zone], n)
		p.Columns = append(p.Columns, n.Name)
	}
	slices.Sort(p.Columns)
	for name, nodes := range byZone {
		slices.SortFunc(nodes, func(a, b *millracev1.Node) int { return strings.Compare(a.Name, b.Name) })
		p.Zones = append(p.Zones, zone{name, nodes})
	}
	slices.SortFunc(p.Zones, func(a, b zone) int { return cmp.Compare(a.Name, b.Name) })
	p.Left = timeLeft(d.Moves)
	p.grid()
	return p, nil
}

// confirm prepares the form that a request asks for, or has posted in vain.
func (h *clusterHandler) confirm(r *http.Request, p *clusterPage) {
	p.Error = formError(r)
	for _, do := range []string{"drain", "remove"} {
		name := r.URL.Query().Get(do)
		if r.URL.Path == "/cluster/"+do {
			name = r.PostForm.Get("node")
		}
		nodes := members(p.DescribeResponse)
		i := slices.IndexFunc(nodes, func(n *millracev1.Node) bool { return n.Name == name })
		if i < 0 {
			if name != "" {
				p.Error = fmt.Sprintf("the cluster has no node %q", name)
			}
			continue
		}
		if p.Do, p.Confirm, p.Self = do, name, name == h.node; do == "drain" {
			p.Warning = health.DrainWarning(p.DescribeResponse, nodes[i].Id)
		} else if p.Self {
			p.Others = h.otherConsoles(r, p.DescribeResponse)
		}
	}
}

// nodeLink is the address of a node's Cluster page.
type nodeLink struct{ Name, URL string }

// otherConsoles returns links to the other nodes that are serving.
func (h *clusterHandler) otherConsoles(r *http.Request, d *millracev1.DescribeResponse) (out []nodeLink) {
	for _, n := range d.Nodes {
		host, port, err := net.SplitHostPort(n.Http)
		if n.Name == h.node || n.State != "alive" || err != nil {
			continue
		}
		if host == "" || net.ParseIP(host).IsUnspecified() { // it listens on all interfaces
			host = hostname(n.Grpc)
		}
		page := url.URL{Scheme: "http", Host: net.JoinHostPort(host, port), Path: "/cluster"}
		if r.TLS != nil {
			page.Scheme = "https"
		}
		out = append(out, nodeLink{n.Name, page.String()})
	}
	return out
}

func (p *clusterPage) grid() {
	wanted := min(int(p.TargetReplicas), p.Serving+p.Away)
	for _, part := range p.Partitions {
		line := gridLine{ID: part.Id, Bytes: part.EndBytes, whole: len(part.InSync) >= wanted && part.Primary != ""}
		for _, node := range p.Columns {
			state := ""
			switch {
			case node == part.Primary:
				state = "primary"
			case slices.Contains(part.InSync, node):
				state = "replica"
			case slices.Contains(part.Replicas, node):
				state = "behind"
			}
			line.Cells = append(line.Cells, state)
		}
		p.Grid = append(p.Grid, line)
	}
	if p.Hidden = len(p.Grid) - gridRows; p.Hidden <= 0 {
		return
	}
	// Of many those are worth a look that aren't whole.
	slices.SortStableFunc(p.Grid, func(a, b gridLine) int {
		if a.whole == b.whole {
			return 0
		} else if b.whole {
			return -1
		}
		return 1
	})
	for _, line := range p.Grid[gridRows:] {
		if !line.whole {
			p.Lacking++
		}
	}
	p.Grid = p.Grid[:gridRows]
}

// timeLeft is how long moves take at the rate of late; 0: not known.
func timeLeft(moves []*millracev1.Move) time.Duration {
	left, rate := uint64(0), uint64(0)
	for _, m := range moves {
		left += m.TotalBytes - min(m.TotalBytes, m.DoneBytes)
		rate += m.BytesPerSecond
	}
	if left == 0 || rate == 0 {
		return 0
	}
	return time.Duration(float64(left) / float64(rate) * float64(time.Second))
}

// typed returns the node that a form is about, whose name its user has typed again.
func typed(r *http.Request) (string, error) {
	node := r.PostForm.Get("node")
	if strings.TrimSpace(r.PostForm.Get("typed")) != node || node == "" {
		return "", fault.New(fault.Invalid, "nothing was changed; type the node's name, %q, to confirm", node)
	}
	return node, nil
}

func (h *clusterHandler) drain(r *http.Request) (string, error) {
	return h.change(r, func(ctx context.Context, node string) error {
		_, err := h.backend.Drain(ctx, &millracev1.DrainRequest{Node: node})
		return err
	})
}

func (h *clusterHandler) remove(r *http.Request) (string, error) {
	return h.change(r, func(ctx context.Context, node string) error {
		if node != h.node {
			_, err := h.backend.Remove(ctx, &millracev1.RemoveRequest{Node: node})
			return err
		}
		d, err := h.status.describe(ctx)
		if err != nil {
			return err
		}
		// The node may begin to stop before it receives the answer.
		if _, err = h.backend.Remove(ctx, &millracev1.RemoveRequest{Node: node}); err != nil && statusOf(err) != http.StatusServiceUnavailable {
			return err
		}
		return &lastPage{&page{template: "removed", section: "login"}, removedPage{node, err == nil, h.otherConsoles(r, d)}}
	})
}

// removedPage is the answer of a node that has removed itself.
type removedPage struct {
	Node      string
	Confirmed bool
	Others    []nodeLink
}

func (h *clusterHandler) change(r *http.Request, do func(ctx context.Context, node string) error) (string, error) {
	node, err := typed(r)
	if err != nil {
		return "", err
	}
	h.log.Info("requested in the console", "path", r.URL.Path, "node", node, "from", r.RemoteAddr)
	return "/cluster", do(r.Context(), node)
}
