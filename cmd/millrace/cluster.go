package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

func (a *app) clusterCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Run, inspect and repair a cluster, and change its membership",
		Example: `  millrace cluster up --nodes 3 --data ./cluster
  millrace cluster status
  millrace cluster drain n2 --remove`,
	}
	c.AddCommand(a.upCommand(), a.statusCommand(), a.scrubCommand(), a.withKeys(a.salvageCommand()))
	c.AddCommand(a.growCommand(), a.archiveCommand(), a.maintenanceCommand(), a.drainCommand(), a.removeCommand(), a.recoverCommand(), a.withKeys(a.recoverMajorityCommand()))
	return c
}

func (a *app) statusCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show nodes, partitions and partition moves",
		Example: `  millrace cluster status
  millrace cluster status --json | jq '.nodes[] | {name, state, primaries}'`,
		Args: cobra.NoArgs,
	}
	addr := addrFlag(c)
	asJSON := c.Flags().Bool("json", false, "print the status as a JSON object")
	c.RunE = func(c *cobra.Command, _ []string) error {
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		d, err := cl.Cluster().Describe(c.Context())
		if err != nil {
			return err
		}
		if *asJSON {
			for _, n := range d.Notices {
				fmt.Fprintf(a.stderr, "millrace: %s\n", oneLine(n))
			}
			return writeJSONLine(a.stdout, newClusterStatus(d))
		}
		return writeStatus(a.stdout, d)
	}
	return c
}

// clusterStatus is what cluster status --json prints. Its keys are a contract; a name that isn't there is null, a list
// never is.
type clusterStatus struct {
	Cluster    string            `json:"cluster"`
	Leader     *string           `json:"leader"`
	Tick       uint64            `json:"tick"`
	Nodes      []nodeStatus      `json:"nodes"`
	Partitions []partitionStatus `json:"partitions"`
	Moves      []moveStatus      `json:"moves"`
	Zones      []zoneStatus      `json:"zones"`
}

type zoneStatus struct {
	Name     string  `json:"name"`
	Nodes    uint32  `json:"nodes"`
	Voters   uint32  `json:"voters"`
	Survives bool    `json:"survives_loss"`
	Risk     *string `json:"risk"`
}

type nodeStatus struct {
	Name      string `json:"name"`
	GRPC      string `json:"grpc"`
	Gossip    string `json:"gossip"`
	HTTP      string `json:"http"`
	Zone      string `json:"zone"`
	State     string `json:"state"`
	Voter     bool   `json:"voter"`
	Replicas  uint32 `json:"replicas"`
	Primaries uint32 `json:"primaries"`
	PG        string `json:"pg"`

	Weight           float64 `json:"weight"`
	MaintenanceUntil *string `json:"maintenance_until"`
}

type partitionStatus struct {
	ID       uint32   `json:"id"`
	Epoch    uint64   `json:"epoch"`
	Primary  *string  `json:"primary"`
	Replicas []string `json:"replicas"`
	InSync   []string `json:"in_sync"`
	EndBytes uint64   `json:"end_bytes"`
}

type moveStatus struct {
	Partition  uint32  `json:"partition"`
	From       *string `json:"from"`
	To         *string `json:"to"`
	Phase      string  `json:"phase"`
	DoneBytes  uint64  `json:"done_bytes"`
	TotalBytes uint64  `json:"total_bytes"`
	PerSecond  uint64  `json:"bytes_per_second"` // 0: not known
}

func newClusterStatus(d *millracev1.DescribeResponse) clusterStatus {
	s := clusterStatus{
		Cluster: d.Cluster, Leader: orNull(d.Leader), Tick: d.Tick,
		Nodes: []nodeStatus{}, Partitions: []partitionStatus{}, Moves: []moveStatus{}, Zones: []zoneStatus{},
	}
	for _, n := range d.Nodes {
		s.Nodes = append(s.Nodes, nodeStatus{Name: n.Name, GRPC: n.Grpc, Gossip: n.Gossip, HTTP: n.Http, Zone: n.Zone,
			State: n.State, Voter: n.Voter, Replicas: n.Replicas, Primaries: n.Primaries, PG: n.Pg, Weight: n.Weight, MaintenanceUntil: orNull(maintenanceEnd(n))})
	}
	for _, z := range d.Zones {
		s.Zones = append(s.Zones, zoneStatus{Name: z.Name, Nodes: z.Nodes, Voters: z.Voters, Survives: z.Risk == "", Risk: orNull(z.Risk)})
	}
	for _, p := range d.Partitions {
		s.Partitions = append(s.Partitions, partitionStatus{ID: p.Id, Epoch: p.Epoch, Primary: orNull(p.Primary),
			Replicas: append([]string{}, p.Replicas...), InSync: append([]string{}, p.InSync...), EndBytes: p.EndBytes})
	}
	for _, m := range d.Moves {
		s.Moves = append(s.Moves, moveStatus{Partition: m.Partition, From: orNull(m.From), To: orNull(m.To), Phase: m.Phase,
			DoneBytes: m.DoneBytes, TotalBytes: m.TotalBytes, PerSecond: m.BytesPerSecond})
	}
	return s
}

// maintenanceEnd returns when a node's maintenance ends, or "".
func maintenanceEnd(n *millracev1.Node) string {
	if n.MaintenanceUntilUs == 0 {
		return ""
	}
	return time.UnixMicro(n.MaintenanceUntilUs).UTC().Format(time.RFC3339)
}

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// writeJSONLine writes a value in one line, as it is: no escapes for HTML's sake.
func writeJSONLine(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// writeStatus writes the status for people.
func writeStatus(w io.Writer, d *millracev1.DescribeResponse) error {
	fmt.Fprintf(w, "cluster %s   leader %s   tick %d   cluster version %d\n\n", d.Cluster, orDash(d.Leader), d.Tick, d.ClusterVersion)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tSTATE\tZONE\tGRPC\tGOSSIP\tHTTP\tPG\tVOTER\tREPLICAS\tPRIMARIES\tVERSION")
	for _, n := range d.Nodes {
		voter := "no"
		if n.Voter {
			voter = "yes"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\t%d\t%s\n", n.Name, n.State, orDash(n.Zone), n.Grpc, n.Gossip, n.Http, orDash(n.Pg), voter, n.Replicas, n.Primaries, orDash(n.Version))
	}
	t.Flush()
	if len(d.Zones) > 0 {
		fmt.Fprintln(w)
		fmt.Fprintln(t, "ZONE\tNODES\tVOTERS\tSURVIVES ITS LOSS")
		for _, z := range d.Zones {
			survives := "yes"
			if z.Risk != "" {
				survives = "no: " + z.Risk
			}
			fmt.Fprintf(t, "%s\t%d\t%d\t%s\n", orDash(z.Name), z.Nodes, z.Voters, survives)
		}
		t.Flush()
	}
	fmt.Fprintln(w)
	fmt.Fprintln(t, "PARTITION\tEPOCH\tPRIMARY\tREPLICAS\tIN SYNC\tSIZE")
	for _, p := range d.Partitions {
		fmt.Fprintf(t, "%d\t%d\t%s\t%s\t%s\t%s\n", p.Id, p.Epoch, orDash(p.Primary), orDash(strings.Join(p.Replicas, ",")),
			orDash(strings.Join(p.InSync, ",")), humanBytes(p.EndBytes))
	}
	t.Flush()
	if len(d.Moves) > 0 {
		fmt.Fprintln(w)
		fmt.Fprintln(t, "MOVING\tFROM\tTO\tPHASE\tDONE\tOF\tLEFT")
		for _, m := range d.Moves {
			fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n", m.Partition, orDash(m.From), orDash(m.To), m.Phase,
				humanBytes(m.DoneBytes), humanBytes(m.TotalBytes), timeLeft([]*millracev1.Move{m}))
		}
		t.Flush()
		fmt.Fprintf(w, "%s\n", movesLine(d.Moves))
	}
	if len(d.Notices) > 0 {
		fmt.Fprintln(w)
	}
	for _, n := range d.Notices {
		fmt.Fprintf(w, "note: %s\n", n)
	}
	return nil
}

// movesLine sums up what is to be moved.
func movesLine(moves []*millracev1.Move) string {
	var done, total uint64
	for _, m := range moves {
		done, total = done+m.DoneBytes, total+m.TotalBytes
	}
	line := fmt.Sprintf("%d moves", len(moves))
	if len(moves) == 1 {
		line = "1 move"
	}
	if total > 0 {
		line += fmt.Sprintf(", copied %s of %s", humanBytes(done), humanBytes(total))
		if left := timeLeft(moves); left != "-" {
			line += ", about " + left + " left"
		}
	}
	return line
}

// timeLeft is how long moves take at the speed that they have together now; "-" when it isn't known.
func timeLeft(moves []*millracev1.Move) string {
	var left, speed uint64
	for _, m := range moves {
		if m.TotalBytes > m.DoneBytes {
			left += m.TotalBytes - m.DoneBytes
		}
		speed += m.BytesPerSecond
	}
	if left == 0 || speed == 0 {
		return "-"
	}
	return (time.Duration(float64(left)/float64(speed)*float64(time.Second)) + time.Second).Truncate(time.Second).String()
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// humanBytes writes a size with about three digits.
func humanBytes(n uint64) string {
	v, unit := float64(n), "B"
	for _, u := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if v < 1024 {
			break
		}
		v, unit = v/1024, u
	}
	if unit == "B" {
		return fmt.Sprintf("%d B", n)
	}
	return fmt.Sprintf("%.1f %s", v, unit)
}

func (a *app) removeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a dead or drained node from the cluster",
		Example: `  millrace cluster remove n2
  millrace cluster remove n2 --force`,
		Args: cobra.ExactArgs(1),
	}
	addr := addrFlag(c)
	asJSON := c.Flags().Bool("json", false, "print the result as a JSON object")
	force := c.Flags().Bool("force", false, "remove the node even if it is alive and not drained, or has the last copy of a view")
	c.RunE = func(c *cobra.Command, args []string) error {
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		loss, err := cl.Cluster().RemoveWithLoss(c.Context(), args[0], *force)
		if err != nil {
			return err
		}
		if loss != "" {
			fmt.Fprintln(a.stderr, "warning:", loss)
		}
		if *asJSON {
			return writeJSONLine(a.stdout, drainStatus{Node: args[0], State: "removed"})
		}
		fmt.Fprintf(a.stdout, "node %s is removed\n", args[0])
		return nil
	}
	return c
}

func (a *app) recoverCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "recover --partition P --node NODE --unsafe",
		Short: "Force a new primary for a partition, accepting data loss",
		Long: `Make NODE the primary of a partition whose in-sync replicas are all permanently lost. Records that
only those replicas had are lost, including acknowledged records. Views may already have counted the
lost records; recreate the views to make them exact.

Without --unsafe, the command reports what would be lost and changes nothing. It fails while any
in-sync replica is alive, because no recovery is needed then. After the recovery, remove the lost
nodes so that the cluster can create new replicas.

The command also resolves the conflict when millrace cluster status reports that a node holds
records that the partition's primary has lost. In that case, NODE is either that node or the
primary. Records that only the other of the two has are discarded.`,
		Example: `  millrace cluster recover --partition 3 --node n3
  millrace cluster recover --partition 3 --node n3 --unsafe`,
		Args: cobra.NoArgs,
	}
	addr := addrFlag(c)
	partition := c.Flags().Uint32("partition", 0, "partition number, as shown by millrace cluster status")
	node := c.Flags().String("node", "", "name or ID of the node that becomes the primary")
	unsafe := c.Flags().Bool("unsafe", false, "perform the recovery, and lose the records that only the lost nodes had")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if !c.Flags().Changed("partition") || *node == "" {
			return usagef("specify the partition and the node: --partition P --node NODE")
		}
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		loss, err := cl.Cluster().Recover(c.Context(), *partition, *node, *unsafe)
		if err != nil {
			return err
		}
		if !*unsafe {
			return fmt.Errorf("nothing was changed; with --unsafe: %s", loss)
		}
		fmt.Fprintf(a.stderr, "millrace: %s\n", loss)
		fmt.Fprintf(a.stdout, "node %s is the primary of partition %d\n", *node, *partition)
		return nil
	}
	return c
}
