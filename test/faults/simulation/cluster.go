package simulation

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/node"
	"github.com/millrace/millrace/test/faults/simulation/machine"
)

// The ports of every node.
const (
	grpcPort   = 7070
	gossipPort = 7071
	httpPort   = 7080
	pgPort     = 7432
	kafkaPort  = 9092
)

// clientIP is the address of the machine on which all clients run. No fault cuts it off, so clients also reach isolated nodes.
const clientIP = "192.0.2.250"

// member is one machine of the cluster.
type member struct {
	number int
	ip     string
	faulty atomic.Bool // a fault has claimed it, and no other may until that has healed

	damaged  atomic.Bool   // a file was damaged since the last scrub
	leaving  atomic.Bool   // its node may stop, because it is being removed
	previous atomic.Bool   // it runs the previous release
	joins    []string      // the gossip addresses that its node joins
	earlier  *machine.Disk // the last copy of its disk, or nil

	mu      sync.Mutex
	dir     string // its data directory, on the real file system and on disk
	disk    *machine.Disk
	process *process // nil while it is down
}

// process is one run of a node.
type process struct {
	network *machine.Process
	stop    context.CancelFunc
	killed  atomic.Bool
	ready   chan struct{}
	ended   chan struct{}
}

func newMember(number int) *member {
	return &member{number: number, ip: fmt.Sprintf("192.0.2.%d", number+1)}
}

func (m *member) name() string { return fmt.Sprint("n", m.number) }

func (m *member) zone() string { return fmt.Sprint("z", m.number%3) }

// replaceAfter is shorter than the default, so that some faults last long enough for replicas to be rebuilt.
const replaceAfter = 30 * time.Second

// claim waits until the machine has no fault, and keeps further ones away.
func (m *member) claim() {
	for m.faulty.Swap(true) {
		time.Sleep(100 * time.Millisecond)
	}
}

// machines returns the first members and the added ones.
func (w *world) machines() []*member { return slices.Concat(w.members, w.added) }

func (w *world) machine(number int) *member {
	all := w.machines()
	return all[number%len(all)]
}

func (m *member) address(port int) string { return fmt.Sprintf("%s:%d", m.ip, port) }

func (w *world) addresses(port int) (all []string) {
	for _, m := range w.members {
		all = append(all, m.address(port))
	}
	return all
}

// install gives a member a new data directory, which fill may write to.
func (w *world) install(m *member, fill func(dir string) error) {
	dir, err := os.MkdirTemp(w.dir, fmt.Sprintf("n%d-", m.number))
	w.must(err)
	w.must(fill(dir))
	disk, err := machine.NewDisk(dir)
	w.must(err)
	for _, store := range []string{"log", "state"} {
		w.must(os.RemoveAll(filepath.Join(dir, store)))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dir, m.disk, m.earlier = dir, disk, nil
	m.previous.Store(false)
}

// bootstrap starts a new cluster.
func (w *world) bootstrap() {
	for i := range w.settings.number("nodes") {
		w.members = append(w.members, newMember(i))
		if i > 0 {
			w.members[i].joins = []string{w.members[0].address(gossipPort)}
		}
	}
	for _, m := range w.members {
		w.install(m, func(string) error { return nil })
		m.previous.Store(w.settings.flag("previous"))
		w.awaitReady(w.start(m))
	}
	w.eventually("availability", func() string {
		nodes, err := w.tryQuery("SHOW NODES")
		if err != nil {
			return err.Error()
		}
		if voters := strings.Count(strings.Join(nodes.column("voter"), ""), "t"); voters < 3 {
			return fmt.Sprintf("the cluster has %d voters", voters)
		}
		return ""
	})
	time.Sleep(settleTime) // for the replicas of the first node's partitions
	w.copyDisks()
}

func (w *world) awaitReady(p *process) {
	select {
	case <-p.ready:
	case <-time.After(patience):
		w.fail("availability", "a node is not ready after %v", patience)
	}
}

// start runs a node on a member that is down.
func (w *world) start(m *member) *process {
	m.mu.Lock()
	defer m.mu.Unlock()
	ctx, stop := context.WithCancel(context.Background())
	p := &process{network: w.network.Start(m.ip), stop: stop, ready: make(chan struct{}), ended: make(chan struct{})}
	m.process = p

	cfg := node.DefaultConfig()
	cfg.Name, cfg.DataDir, cfg.Insecure, cfg.Memory = m.name(), m.dir, true, node.LeastMemory
	cfg.Listen, cfg.Gossip, cfg.HTTP = m.address(grpcPort), m.address(gossipPort), m.address(httpPort)
	cfg.PG, cfg.Kafka = m.address(pgPort), m.address(kafkaPort)
	cfg.Partitions = max(w.settings.number("partitions"), 1)
	if cfg.ReplaceAfter = replaceAfter; w.settings.flag("zones") {
		cfg.Zone = m.zone()
	}
	if w.settings.flag("weights") && !m.previous.Load() {
		cfg.Weight = float64(1 + m.number%2)
	}
	cfg.Env, cfg.Encryption = node.Env{Network: p.network, FS: m.disk, PreviousRelease: m.previous.Load()}, w.masterKey()
	measures := w.settings.number("views") > 0
	if m.number%2 == 1 && !measures { // the other machines pass all rows through their memtables
		cfg.Env.IngestBytes = 1
	}
	cfg.Connectors = connect.Connectors{w.external.connector(&p.killed)}
	if bytes := w.settings.number("compact"); bytes > 0 {
		cfg.CompactBytes = int64(bytes)
	}
	if rows := w.settings.number("seal"); rows > 0 {
		cfg.ColumnFileRows, cfg.JoinFilterRows, cfg.SpreadRows = rows, 0, 2
	}
	if cfg.Join = m.joins; !measures {
		cfg.VerifyCPU, cfg.VerifyInterval = 100, verifyInterval
	}
	if m.number == 1 { // the product tolerates one wrong clock
		cfg.Env.WallOffset = w.settings.duration("skew")
	}
	log := slog.New(slog.NewTextHandler(nodeLog{w, cfg.Name, p}, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
	go func() {
		defer close(p.ended)
		err := node.Run(ctx, cfg, log, func(node.Addresses) error { close(p.ready); return nil })
		removed := m.leaving.Load() && (fault.ReasonOf(err) == catalog.ReasonMemberRemoved || fault.ReasonOf(err) == version.ReasonNewerFormat)
		if !p.killed.Load() && !removed && (err != nil || ctx.Err() == nil) {
			w.fail("node", "%s stopped: %v", cfg.Name, err)
		}
	}()
	return p
}

// kill ends a member's process at once. The goroutines of the node cannot be killed, so they shut down in the background, cut off from the
// network, from the external systems and from the disk that the next process uses.
func (w *world) kill(m *member, powerLoss bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.process
	p.killed.Store(true)
	// The network goes first. Otherwise the node could acknowledge a write that the copy of its disk lacks.
	p.network.Kill(powerLoss)
	if powerLoss {
		m.disk = m.disk.AfterPowerLoss(rand.New(rand.NewPCG(uint64(w.settings.number("seed")), uint64(w.lastID.Load()))))
	} else {
		m.disk = m.disk.AfterKill()
	}
	p.stop()
	m.process = nil
}

// shutDown stops a member's process gracefully.
func (w *world) shutDown(m *member) {
	m.mu.Lock()
	p := m.process
	m.mu.Unlock()
	p.stop()
	select {
	case <-p.ended:
	case <-time.After(patience):
		w.fail("node", "n%d has not stopped after %v", m.number, patience)
	}
	w.kill(m, false)
}

// nodeLog adds a process's log to the trace.
type nodeLog struct {
	w    *world
	name string
	p    *process
}

func (l nodeLog) Write(line []byte) (int, error) {
	if text := strings.TrimSpace(string(line)); !l.p.killed.Load() {
		l.w.logf("    %s %s", l.name, text)
		if strings.HasPrefix(text, "level=ERROR") && strings.Contains(text, "panic") {
			l.w.fail("node", "%s recovered from a panic", l.name)
		}
		if reportsDifference(text) {
			l.w.fail("verification", "%s logs %s", l.name, text)
		}
		if strings.Contains(text, "raised the cluster version") {
			l.w.checkRaisedVersion()
		}
		if strings.Contains(text, "this node has diverged") {
			l.w.fail("node", "%s has diverged", l.name)
		}
	}
	return len(line), nil
}

// masterKey returns the key of the nodes and the backups, or nil if they are not encrypted.
func (w *world) masterKey() *encryption.Master {
	if w.settings.text("encrypt") != "true" {
		return nil
	}
	m := &encryption.Master{File: filepath.Join(w.dir, "key")}
	if _, err := os.Stat(m.File); err != nil {
		w.must(os.WriteFile(m.File, bytes.Repeat([]byte("7"), 64), 0o600))
	}
	w.must(m.Load())
	return m
}
