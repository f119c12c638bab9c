package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// standbyNodes differs from the usual size of the cluster, so that a failover also redistributes the partitions.
const standbyNodes = 2

// Standby is a second region that follows the cluster's continuous backups.
type Standby struct {
	*Cluster
	archive  string
	stop     context.CancelFunc
	commands sync.WaitGroup
}

// Command returns a run of the binary that is killed when ctx ends.
func (c *Cluster) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.cfg.Binary, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = append(append(os.Environ(), c.cfg.Env...), "NO_PROXY=*")
	return cmd
}

// Addrs returns the value of --addr for all nodes.
func (c *Cluster) Addrs() string {
	var all []string
	for _, n := range c.Nodes() {
		all = append(all, n.Addr())
	}
	return strings.Join(all, ",")
}

// StartStandby starts the continuous backup and the followers, and waits for the first backup.
func (c *Cluster) StartStandby(ctx context.Context) (*Standby, error) {
	dir := filepath.Join(c.cfg.Dir, "standby")
	region, err := New(Config{Binary: c.cfg.Binary, Dir: dir, Env: c.cfg.Env, Died: c.cfg.Died})
	if err != nil {
		return nil, err
	}
	for range standbyNodes {
		if _, err := region.Add(false); err != nil {
			region.Close()
			return nil, err
		}
	}
	s := &Standby{Cluster: region, archive: filepath.Join(dir, "backups")}
	ctx, s.stop = context.WithCancel(ctx)
	s.supervise(ctx, "backup", func() []string { return []string{"backup", s.archive, "--every", "1s", "--addr", c.Addrs()} })
	for _, n := range s.Nodes() {
		s.supervise(ctx, "follow-"+n.Name, func() []string { return append(s.restore(n), "--follow") })
	}
	for end := time.Now().Add(StartPatience); ; time.Sleep(200 * time.Millisecond) {
		if _, _, err = s.newest(ctx); err == nil {
			return s, nil
		}
		if time.Now().After(end) || ctx.Err() != nil {
			s.Close()
			return nil, fmt.Errorf("the first backup: %w", err)
		}
	}
}

// supervise runs a command, and restarts it until ctx ends.
func (s *Standby) supervise(ctx context.Context, name string, args func() []string) {
	s.commands.Go(func() {
		log, err := os.Create(filepath.Join(s.cfg.Dir, name+".log"))
		if err != nil {
			return // the missing backups fail the run
		}
		defer log.Close()
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			cmd := s.Command(ctx, args()...)
			cmd.Stdout, cmd.Stderr = log, log
			fmt.Fprintln(log, "--- exited:", cmd.Run())
		}
	})
}

func (s *Standby) restore(n *Node) []string {
	var peers []string
	for _, o := range s.Nodes() {
		peers = append(peers, o.gossip())
	}
	count := fmt.Sprint(standbyNodes)
	return []string{"restore", s.archive, "--data", n.Data(), "--node", fmt.Sprint(n.index), "--of", count, "--replicas", count, "--peers", strings.Join(peers, ",")}
}

// newest returns the newest backup and its tick.
func (s *Standby) newest(ctx context.Context) (id string, tick uint64, err error) {
	out, err := s.Command(ctx, "backup", "list", s.archive, "--json").Output()
	if err != nil {
		return "", 0, fmt.Errorf("backup list: %w", err)
	}
	var last struct {
		Backup string
		At     time.Time
	}
	out = bytes.TrimSpace(out)
	err = json.Unmarshal(out[bytes.LastIndexByte(out, '\n')+1:], &last)
	return last.Backup, uint64(last.At.UnixMicro()), err
}

// StopFollowing kills the backup and the followers, whatever they are doing.
func (s *Standby) StopFollowing() {
	s.stop()
	s.commands.Wait()
}

// FailOver finishes the directories with the newest backup, starts the nodes, and returns that backup's tick.
func (s *Standby) FailOver(ctx context.Context) (tick uint64, err error) {
	id, tick, err := s.newest(ctx)
	if err != nil {
		return 0, err
	}
	for _, n := range s.Nodes() {
		if out, err := s.Command(ctx, append(s.restore(n), "--backup", id, "--live")...).CombinedOutput(); err != nil {
			return 0, fmt.Errorf("restore for %s: %w: %s", n.Name, err, out)
		}
		if err := n.Launch(); err != nil {
			return 0, err
		}
	}
	for _, n := range s.Nodes() {
		if err := n.Await(); err != nil {
			return 0, err
		}
	}
	return tick, nil
}

// Close kills the commands and the nodes.
func (s *Standby) Close() {
	s.StopFollowing()
	s.Cluster.Close()
}
