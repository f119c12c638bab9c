package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/node"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// membershipOperations add, drain and remove nodes. Clients connect only to the first machines, so each of those returns as a new node.
var membershipOperations = []operation{
	{name: "join", weight: 1, concurrent: true, run: func(w *world, _ Step) { w.join() }, draw: func(g *generator) string { return g.maybe("of", table, stream) }},
	{name: "drain", weight: 1, concurrent: true, run: drain, draw: drawMachine},
	{name: "lose-node", weight: 1, run: loseNode, draw: drawMachine},
	{name: "lose-zone", weight: 1, run: loseZone, draw: drawMachine},
	{name: "maintain", weight: 1, run: maintain, draw: drawMachine},
	{name: "fill-disk", weight: 1, run: fillDisk, draw: drawMachine},
}

// maxMachines bounds a cluster, because each node costs CPU time at every tick.
const maxMachines = 6

// drawMachine also names a relation, which gets rows during or just before the step.
func drawMachine(g *generator) string {
	return fmt.Sprint("node=", g.IntN(maxMachines), " rows=", 1+g.IntN(g.rows), g.maybe("of", table, stream))
}

func (w *world) join() {
	w.skipIf(len(w.machines()) >= maxMachines)
	number := len(w.members)
	for slices.ContainsFunc(w.added, func(m *member) bool { return m.number == number }) {
		number++
	}
	m := newMember(number)
	w.added = append(w.added, m)
	w.startEmpty(m)
	defer w.disturb(nil)()
	w.awaitMember(m)
}

// startEmpty starts a machine that is down as a new node of the cluster.
func (w *world) startEmpty(m *member) {
	w.install(m, func(string) error { return nil })
	m.joins = slices.DeleteFunc(w.addresses(gossipPort), func(a string) bool { return a == m.address(gossipPort) })
	m.joins = m.joins[:min(len(m.joins), 8)] // --join has a limit
	w.start(m)
}

// awaitMember waits until a machine's node serves, and returns its ID. Another node may still know an earlier node of that name.
func (w *world) awaitMember(m *member) (id string) {
	w.eventually("availability", func() string {
		c, err := w.dial(m, "operator")
		if err != nil {
			return err.Error()
		}
		c.close()
		conn, err := grpc.NewClient("passthrough:///"+m.address(grpcPort), w.grpcDialer(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		w.must(err)
		defer conn.Close()
		ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
		defer cancel()
		answer, err := internalv1.NewControlClient(conn).Ping(ctx, &internalv1.PingRequest{})
		id = answer.GetNode()
		return complaint(err)
	})
	return id
}

// drain retires a node as an operator does, and destroys its disk as soon as the cluster has removed it.
func drain(w *world, s Step) {
	m := w.machine(s.number("node"))
	if len(w.machines()) == 3 {
		w.undisturbed(w.join)
	}
	id := w.awaitMember(m)
	m.leaving.Store(true)
	w.retire(id, func(ctx context.Context, cluster administration) error {
		if err := cluster.Drain(ctx, id); err != nil {
			return err
		}
		return cluster.WaitDrained(ctx, id, nil)
	})
	m.claim()
	w.kill(m, false)
	m.previous.Store(false)
	m.leaving.Store(false)
	w.replace(m)
}

// loseNode destroys a machine without warning, once the cluster reports that it has all its copies.
func loseNode(w *world, s Step) {
	m := w.machine(s.number("node"))
	w.awaitRedundancy()
	id := w.awaitMember(m)
	w.writeLast(s)
	m.claim()
	w.kill(m, true)
	m.previous.Store(false)
	w.retire(id, func(context.Context, administration) error { return nil })
	w.replace(m)
}

// loseZone cuts the power of a whole zone. The others must accept rows and answer queries without it.
func loseZone(w *world, s Step) {
	w.skipIf(!w.settings.flag("zones"))
	w.awaitRedundancy()
	zone := w.machine(s.number("node")).zone()
	w.operate("redundancy", "status", func(ctx context.Context, cluster administration) error {
		status, err := cluster.Describe(ctx)
		if err == nil && slices.ContainsFunc(status.Zones, func(z *millracev1.Zone) bool { return z.Risk != "" }) {
			return fault.New(fault.Unavailable, "zones %v", status.Zones)
		}
		return err
	})
	w.awayFor(s, slices.DeleteFunc(w.machines(), func(m *member) bool { return m.zone() != zone }), func() {})
}

// maintain stops a node for longer than ReplaceAfter, after announcing that. It must keep its replicas.
func maintain(w *world, s Step) {
	m := w.machine(s.number("node"))
	w.skipIf(slices.ContainsFunc(w.machines(), func(m *member) bool { return m.previous.Load() }))
	w.awaitRedundancy()
	id := w.awaitMember(m)
	announce := func(d time.Duration) {
		w.operate("availability", "maintenance", func(ctx context.Context, cluster administration) error {
			_, err := cluster.Maintain(ctx, id, d)
			if fault.HasReason(err, catalog.ReasonOlderNode) { // the last node has only just been upgraded
				return fault.New(fault.Unavailable, "%v", err)
			}
			return err
		})
	}
	announce(time.Hour)
	before := w.replicasOf(id)
	w.awayFor(s, []*member{m}, func() {
		time.Sleep(replaceAfter + 10*time.Second)
		if now := w.replicasOf(id); now != before {
			w.fail("redundancy", "%s had %d replicas before its maintenance, and has %d", m.name(), before, now)
		}
	})
	announce(0)
}

func (w *world) replicasOf(id string) (n uint32) {
	w.operate("availability", "status", func(ctx context.Context, cluster administration) error {
		status, err := cluster.Describe(ctx)
		n = client.FindNode(status, id).GetReplicas()
		return err
	})
	return n
}

// fillDisk leaves a machine little more than its reserve. Its replicas must move to the others before it refuses appends.
func fillDisk(w *world, s Step) {
	m := w.machine(s.number("node"))
	if len(w.machines()) == 3 {
		w.undisturbed(w.join)
	}
	// Nodes of the previous release do not report their disks, and a replica stays in its zone.
	w.skipIf(slices.ContainsFunc(w.machines(), func(m *member) bool { return m.previous.Load() }))
	w.skipIf(w.settings.flag("zones") && !slices.ContainsFunc(w.machines(), func(o *member) bool { return o != m && o.zone() == m.zone() }))
	w.awaitRedundancy()
	id := w.awaitMember(m)
	m.claim()
	m.disk.SetFree(uint64(node.DefaultConfig().DiskReserve * 3 / 2))
	w.writeLast(s)
	w.eventually("redundancy", func() string {
		if n := w.replicasOf(id); n > 0 {
			return fmt.Sprintf("%s has %d replicas on a disk that is nearly full", m.name(), n)
		}
		return ""
	})
	m.disk.SetFree(0)
	m.faulty.Store(false)
}

// awayFor cuts the power of some machines while rows are written, and while meanwhile runs.
func (w *world) awayFor(s Step, machines []*member, meanwhile func()) {
	for _, m := range machines {
		m.claim()
		w.kill(m, true)
	}
	w.writeLast(s)
	w.catchUp()
	meanwhile()
	for _, m := range machines {
		w.start(m)
		m.faulty.Store(false)
	}
	w.heal()
}

// writeLast inserts rows into the step's relation, if it has one. The newest writes are those most at risk.
func (w *world) writeLast(s Step) {
	if o := w.find(s.text("of")); o != nil {
		w.undisturbed(func() { insertInto(w, o, s) })
	}
}

// retire repeats prepare and the removal of a node until it is removed. A fault can undo a drain, or make the cluster refuse a step for a while.
func (w *world) retire(id string, prepare func(context.Context, administration) error) {
	w.administer("retire "+id, func(ctx context.Context, cluster administration) error {
		status, err := cluster.Describe(ctx)
		if err != nil || slices.ContainsFunc(status.Nodes, func(n *millracev1.Node) bool { return n.Id == id && n.State == "removed" }) {
			return err
		}
		if err = prepare(ctx, cluster); err == nil {
			err = cluster.Remove(ctx, id, false)
		}
		if kind := fault.KindOf(err); err != nil && (kind == fault.Conflict || kind == fault.NotFound) {
			return fault.New(fault.Unavailable, "%v", err)
		}
		return err
	})
}

// replace ends the claim on a machine whose node was removed.
func (w *world) replace(m *member) {
	if i := slices.Index(w.added, m); i >= 0 {
		w.added = slices.Delete(w.added, i, i+1)
		return
	}
	w.startEmpty(m)
	m.faulty.Store(false)
	w.awaitMember(m)
}

// awaitRedundancy waits until all faults have healed, and the cluster reports that it can lose any one node.
func (w *world) awaitRedundancy() {
	w.heal()
	if slices.ContainsFunc(w.machines(), func(m *member) bool { return m.damaged.Load() }) {
		w.scrub()
	}
	time.Sleep(2 * time.Second) // the status is based on periodic reports
	w.operate("redundancy", "status", func(ctx context.Context, cluster administration) error {
		status, err := cluster.Describe(ctx)
		if err != nil {
			return err
		}
		// The scrub has checked the damage. An unfinished upgrade costs no redundancy.
		status.Notices = slices.DeleteFunc(status.Notices, func(text string) bool {
			return strings.Contains(text, "damaged data") || strings.Contains(text, "upgrade is not finished")
		})
		voters := 0
		for _, n := range status.Nodes {
			if n.Voter && n.State == "alive" {
				voters++
			}
		}
		if voters < 3 || len(status.Moves)+len(status.Notices) > 0 || slices.ContainsFunc(status.Partitions, func(p *millracev1.Partition) bool { return len(p.InSync) < 3 }) {
			return fault.New(fault.Unavailable, "%d voters, moves %v, notices %q, partitions %v", voters, status.Moves, status.Notices, status.Partitions)
		}
		return nil
	})
}
