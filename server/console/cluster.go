package console

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// clusterHandler serves the cluster page, and drains and removes nodes. Its cache has its own lock.
type clusterHandler struct {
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
	Serving int           // nodes
	Away    int           // nodes that don't answer
	Drained int           // nodes that hold nothing, and may be stopped
	Columns []string      // nodes, of Grid
	Grid    []gridLine
	Hidden  int // partitions that Grid leaves out, as they are whole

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
	q := r.URL.Query()
	for _, do := range []string{"drain", "remove"} {
		if name := q.Get(do); slices.ContainsFunc(d.Nodes, func(n *millracev1.Node) bool { return n.Name == name }) {
			p.Do, p.Confirm = do, name
		}
	}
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
		_, err := h.backend.Remove(ctx, &millracev1.RemoveRequest{Node: node})
		return err
	})
}

func (h *clusterHandler) change(r *http.Request, do func(ctx context.Context, node string) error) (string, error) {
	node, err := typed(r)
	if err != nil {
		return "", err
	}
	h.log.Info("requested in the console", "path", r.URL.Path, "node", node, "from", r.RemoteAddr)
	return "/cluster", do(r.Context(), node)
}
