package main

import (
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/node"
)

func (a *app) recoverMajorityCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "recover-majority --data DIR --unsafe",
		Short: "Recover offline from the permanent loss of a majority of voters",
		Long: `Make a node the only Raft voter of its cluster. The node must be stopped: the command modifies its
data directory and does not use the network.

Use this command when a majority of the voters have lost their disks, so that no leader can be
elected. Never use it if the lost nodes could return, because the cluster would split in two.
Metadata that only the lost nodes had is discarded, such as recent tables, views, erasures and
revocations, and which replicas were in sync. Acknowledged records may be lost as a result.

Without --unsafe, the command reports the state of the data directory and changes nothing. If
several nodes survive, run it that way on each of them. Choose the node whose Raft log has the
highest term and, if the terms are equal, the highest index. Then follow these steps:

  1. While all nodes are stopped, run this on the chosen node only:
       millrace cluster recover-majority --data DIR --unsafe
  2. Start that node with its usual flags, and then start the other surviving nodes.
  3. For each partition that has no surviving in-sync replica, run:
       millrace cluster recover --partition P --node N --unsafe
  4. For each lost node, run:
       millrace cluster remove NODE
  5. Start replacement nodes with --join.

If a second node was also made the only voter, or a lost node returns with its data directory, that
node stops when it discovers the recovered node. Run this command on it with --follow. The node then
discards its Raft state, keeps its records, and follows the recovered node from its next start.`,
		Example: `  millrace cluster recover-majority --data ./data
  millrace cluster recover-majority --data ./data --unsafe
  millrace cluster recover-majority --data ./data --follow --unsafe`,
		Args: cobra.NoArgs,
	}
	dir := c.Flags().String("data", "", "data directory of the stopped node")
	unsafe := c.Flags().Bool("unsafe", false, "perform the recovery, and discard the metadata that only the lost nodes had")
	follow := c.Flags().Bool("follow", false, "make this node follow the recovered node instead of becoming the only voter")
	asJSON := c.Flags().Bool("json", false, "print the result as a JSON object")
	c.RunE = func(_ *cobra.Command, _ []string) error {
		if *dir == "" {
			return usagef("specify the node's data directory: --data DIR")
		}
		log := slog.New(slog.NewTextHandler(a.stderr, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: errorText}))
		privateFiles()
		step := node.InspectMajority
		switch {
		case *unsafe && *follow:
			step = node.FollowMajority
		case *unsafe:
			step = node.ForceMajority
		}
		if err := a.keys.Load(); err != nil {
			return err
		}
		m, err := node.RecoverMajority(*dir, &a.keys, log, step)
		if err != nil {
			return err
		}
		if *asJSON {
			err = writeJSONLine(a.stdout, newMajorityStatus(m, *unsafe))
		} else {
			err = writeMajority(a.stdout, m, step)
		}
		if step == node.ForceMajority {
			fmt.Fprintln(a.stderr, "millrace: changes that only the lost nodes had are undone, so erased data and revoked privileges may be back; "+
				"repeat recent ERASE, REVOKE, DROP and policy statements before clients connect")
		}
		if err == nil && !*unsafe && *follow {
			return fmt.Errorf("nothing was changed; with --unsafe, node %s discards its Raft state and follows the node that was made the only voter", m.Node)
		}
		if err == nil && !*unsafe {
			err = fmt.Errorf("nothing was changed; with --unsafe, node %s becomes the only voter, and changes that only other nodes had are lost", m.Node)
		}
		return err
	}
	return c
}

// majorityStatus is what recover-majority --json prints.
type majorityStatus struct {
	Cluster    string   `json:"cluster"`
	Node       string   `json:"node"`
	ID         string   `json:"id"`
	Voters     []string `json:"voters"`
	Term       uint64   `json:"term"`
	Index      uint64   `json:"index"`
	Partitions int      `json:"partitions"`
	NotInSync  []uint32 `json:"not_in_sync"` // partitions without a copy here that was in sync
	Done       bool     `json:"done"`
}

func newMajorityStatus(m *coordinator.LostMajority, done bool) majorityStatus {
	s := majorityStatus{
		Cluster: m.Cluster, Node: m.Node, ID: string(m.ID), Voters: append([]string{}, m.Voters...), Term: m.LastTerm, Index: m.LastIndex,
		Partitions: m.Partitions, NotInSync: []uint32{}, Done: done,
	}
	for _, p := range m.Elsewhere {
		s.NotInSync = append(s.NotInSync, uint32(p))
	}
	return s
}

func writeMajority(w io.Writer, m *coordinator.LostMajority, step node.MajorityStep) error {
	fmt.Fprintf(w, "node %s (%s) of cluster %s\n", m.Node, m.ID, m.Cluster)
	fmt.Fprintf(w, "voters were %s\n", strings.Join(m.Voters, ", "))
	fmt.Fprintf(w, "its Raft log ends at term %d, index %d\n", m.LastTerm, m.LastIndex)
	fmt.Fprintf(w, "it has %d of %d partitions in sync\n", m.Partitions-len(m.Elsewhere), m.Partitions)
	if len(m.Elsewhere) > 0 {
		var list []string
		for _, p := range m.Elsewhere {
			list = append(list, fmt.Sprint(p))
		}
		fmt.Fprintf(w, "not in sync on this node: %s\n", strings.Join(list, ", "))
	}
	switch step {
	case node.ForceMajority:
		fmt.Fprintln(w, "this node is now the only voter; start it, then start the other surviving nodes unchanged, then remove the lost nodes")
	case node.FollowMajority:
		fmt.Fprintln(w, "this node's Raft state was discarded; start it while the node that was made the only voter is running")
	}
	return nil
}
