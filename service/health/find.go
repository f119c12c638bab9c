package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Severities, the worst first.
const (
	Critical = "critical" // data isn't taken, or may be lost by the next fault
	Warning  = "warning"  // somebody should look at it today
)

// Names of problems. They are stable: alerts and silences name them.
const (
	NoLeader        = "no_leader"
	AppendsRefused  = "appends_refused"
	NodeSilent      = "node_silent"
	NodeSlow        = "node_slow"
	NodeApart       = "node_apart"
	ReplicaHeld     = "replica_held"
	DiskLow         = "disk_low"
	ViewFailed      = "view_failed"
	ReplicasMissing = "replicas_missing"
	SourceQuiet     = "source_quiet"
	ViewBehind      = "view_behind"
	RecordsDead     = "records_dead"
	ConnectorFailed = "connector_failed"
	ConnectorAway   = "connector_away"
	DeadLetters     = "dead_letters"

	CertificateExpires  = "certificate_expires"
	CertificateUnusable = "certificate_unusable"
	TLSMissing          = "tls_missing"
)

// From where on something is a problem.
const (
	BehindAfter = 30 * time.Second // a view's lag
	DeadShare   = 0.01             // of the records of a stream within Window, those that don't decode
	Window      = 5 * time.Minute
	DiskReserve = 2                  // times the reserve: less than that free is low
	ExpiresNow  = 3 * 24 * time.Hour // a certificate that expires within that time is critical
)

// Problem is something that isn't well. Its words stay the same while little changes, so that what is written of them is little too.
type Problem struct {
	Name     string // one of the names above
	Object   string // the node, stream or view; empty: the cluster
	Severity string
	Text     string // what is wrong, in a sentence without a full stop
	Advice   string // what to do

	key      *hotKey // see Reveal
	widening string  // see Widening
}

// Find returns what isn't well, the worst first; each name and object once.
func Find(f Facts) []Problem {
	var out []Problem
	out = append(out, leadership(f)...)
	out = append(out, partitions(f)...)
	out = append(out, fewPartitions(f)...)
	out = append(out, zoneProblems(f)...)
	out = append(out, protection(f)...)
	out = append(out, accessProblems(f)...)
	out = append(out, inconsistentTables(f.Tables)...)
	out = append(out, unmigratedObjects(f.Unmigrated)...)
	out = append(out, blockedErasures(f.Erasures)...)
	out = append(out, incompleteErasures(f.Unerased)...)
	out = append(out, forcedRecovery(f.Recovery)...)
	out = append(out, f.Conflicts...)
	for _, n := range f.Nodes {
		// A conflict explains the node's silence, and a restart would not help.
		if !n.Silenced() || !slices.ContainsFunc(f.Conflicts, func(p Problem) bool { return p.Object == n.Name }) {
			out = append(out, node(n)...)
		}
	}
	for _, v := range f.Views {
		out = append(out, view(v)...)
	}
	for _, s := range f.Streams {
		out = append(out, stream(s)...)
	}
	for _, n := range f.Scrubs {
		out = append(out, DamageProblems(n)...)
	}
	out = append(out, redundancy(f)...)
	out = append(out, archiveProblems(f)...)
	skewed := skews(f.Loads)
	out = append(append(out, skewed...), saturations(f, skewed)...)
	out = append(out, suspendedRetention(f.Suspended)...)
	out = append(out, pauseProblems(f)...)
	out = append(out, viewCopyProblems(f)...)
	out = append(out, differenceProblems(f.Differences)...)
	out = append(out, queueProblems(f.Queues)...)
	out = append(out, ruleProblems(f.FailingRules)...)
	for _, c := range f.Connectors {
		if !c.Working {
			out = append(out, connector(c))
		}
		if c.DeadLetters {
			out = append(out, deadLetters(c))
		}
	}
	slices.SortStableFunc(out, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Object, b.Object))
	})
	return out
}

// order is that of the names among problems of one severity.
var order = []string{NodeDiverged, SecondCluster, NoLeader, AppendsRefused, NodeSilent, ReplicaHeld, ViewDiffers, ViewReplicaDiffers, DataDamaged, DiskFailing, RedundancyReduced, DataRepaired, ScrubOverdue, ArchiveDamaged, ArchiveCold, DiskLow, ArchiveBehind, ArchiveUndeleted, NodeApart, NodeSlow, CertificateExpires, CertificateUnusable, ViewFailed, ViewIncomplete, InputIncomplete, ViewPaused, RetentionHeld, ReceiverFailed, ReplicasMissing, ZoneAtRisk, ViewCopiesMissing, ConnectorFailed, ConnectorAway, DeadLetters, SourceQuiet, ViewBehind, Skew, RecordsDead, RetentionSuspended, FewPartitions, PrivilegeMissing, AuthenticationOff, TLSMissing}

func rank(p Problem) int {
	n := slices.Index(order, p.Name)
	if p.Severity != Critical {
		n += len(order)
	}
	return n
}

func leadership(f Facts) []Problem {
	if f.Leader {
		return nil
	}
	p := Problem{Name: NoLeader, Severity: Critical, Text: "the cluster has no reachable leader: views are not updated, and failover is not possible",
		Advice: `run "millrace cluster status" on each node`}
	if left := f.Voters - len(f.Missing); len(f.Missing) > 0 && left <= f.Voters/2 {
		// From here a node that is cut off looks like one that is left.
		p.Text = fmt.Sprintf("this node cannot reach a leader and is serving possibly stale data: it reaches %d of %d voters, but a quorum requires a majority", left, f.Voters)
		p.Advice = fmt.Sprintf(`if %s are running, they continue without this node, so fix the network between them; otherwise start them. If their disks are lost, see "millrace cluster recover-majority --help"`,
			list(f.Missing))
	}
	return []Problem{p}
}

func partitions(f Facts) []Problem {
	if !f.Leader {
		return nil // what is known of them is old
	}
	var refusing, missing []uint32
	full := 0
	silent := slices.ContainsFunc(f.Nodes, Node.Silenced)
	for _, p := range f.Partitions {
		switch p.State(f.Wanted()) {
		case Refusing:
			refusing = append(refusing, p.ID)
			if p.full(f.Wanted()) {
				full++
			}
		case UnderReplicated:
			if !p.Copying || p.Stuck || silent { // else it fills up, as after a node has joined
				missing = append(missing, p.ID)
			}
		}
	}
	var out []Problem
	if n := len(refusing); n > 0 && full == n {
		out = append(out, Problem{Name: AppendsRefused, Severity: Critical,
			Text:   fmt.Sprintf("%d of %d partitions reject appends: the disks of too many of their replicas are nearly full", n, len(f.Partitions)),
			Advice: diskAdvice(f.Nodes...) + "; appends resume automatically"})
	} else if n > 0 {
		out = append(out, Problem{Name: AppendsRefused, Severity: Critical,
			Text:   fmt.Sprintf("%d of %d partitions reject appends: too few of their replicas are reachable", n, len(f.Partitions)),
			Advice: `start the missing nodes; "millrace cluster status" shows the partitions`})
	}
	if n := len(missing); n > 0 {
		out = append(out, Problem{Name: ReplicasMissing, Severity: Warning,
			Text:   fmt.Sprintf("%d of %d partitions have fewer than %d replicas in sync", n, len(f.Partitions), f.Wanted()),
			Advice: `start the missing nodes, or remove permanently lost nodes with "millrace cluster remove NODE" so that their data is replicated to other nodes`})
	}
	return out
}

// diskAdvice returns the remedy for the nearly full disks of some nodes. The size is left to SHOW USAGE, so that the text does not keep changing.
func diskAdvice(nodes ...Node) string {
	for _, n := range nodes {
		if n.LargestView != "" {
			return fmt.Sprintf("free disk space there, or drop or shrink %s, which occupies the most (see SHOW USAGE)", n.LargestView)
		}
	}
	return "free disk space there, or shorten the retention of a stream with ALTER STREAM name SET (retention = '1 day')"
}

// Silenced tells whether the cluster does without the node, as it doesn't answer.
func (n Node) Silenced() bool { return n.State == "suspect" || n.State == "dead" }

func node(n Node) []Problem {
	if n.NoRoom {
		return []Problem{{Name: DiskLow, Object: n.Name, Severity: Critical,
			Text:   fmt.Sprintf("the disk of node %s has no free space or inodes left, so the node cannot serve requests", n.Name),
			Advice: "free disk space on the node; it resumes automatically"}}
	}
	if n.Silenced() && !n.Maintenance.IsZero() {
		return []Problem{{Name: NodeSilent, Object: n.Name, Severity: Warning,
			Text:   fmt.Sprintf("node %s is down for maintenance until %s", n.Name, n.Maintenance.UTC().Format(time.RFC3339)),
			Advice: fmt.Sprintf(`start the node; or run "millrace cluster maintenance %s --end", so that its replicas are rebuilt on other nodes`, n.Name)}}
	}
	if n.Silenced() {
		return []Problem{{Name: NodeSilent, Object: n.Name, Severity: Critical,
			Text:   fmt.Sprintf("node %s has been unreachable", n.Name) + since(n.Silent),
			Advice: fmt.Sprintf(`restart the node, or check its log, network and firewall; if it is permanently lost, run "millrace cluster remove %s"`, n.Name)}}
	}
	var out []Problem
	switch {
	case n.DiskShort:
		out = append(out, Problem{Name: DiskLow, Object: n.Name, Severity: Critical,
			Text:   fmt.Sprintf("the disk of node %s is full: the node rejects appends", n.Name),
			Advice: diskAdvice(n) + "; appends resume automatically"})
	case n.DiskFree > 0 && n.DiskFree < DiskReserve*n.DiskReserve:
		out = append(out, Problem{Name: DiskLow, Object: n.Name, Severity: Warning,
			Text:   fmt.Sprintf("the disk of node %s is nearly full: the node rejects appends when less than %s is free", n.Name, size(n.DiskReserve)),
			Advice: diskAdvice(n)})
	}
	if n.Slow {
		out = append(out, Problem{Name: NodeSlow, Object: n.Name, Severity: Warning,
			Text:   fmt.Sprintf("node %s is slow: it takes seconds for work that other nodes do in milliseconds, so its primaries have moved to other nodes and its replicas are bypassed where necessary", n.Name),
			Advice: "check its disk and network; its primaries return automatically a few minutes after it recovers"})
	} else if n.Lossy {
		out = append(out, lossyNode(n.Name))
	} else if n.Lagging {
		out = append(out, laggingNode(n.Name))
	} else if n.Delay != "" {
		out = append(out, delayingNode(n.Name, n.Delay))
	}
	if len(n.Apart) > 0 {
		outcome := "its primaries have moved to other nodes"
		if n.Primaries > 0 {
			outcome = fmt.Sprintf("it is still the primary of %s, which may reject appends and stall views", count(n.Primaries, "partition"))
		}
		out = append(out, Problem{Name: NodeApart, Object: n.Name, Severity: Warning,
			Text:   fmt.Sprintf("node %s and %s are running but cannot reach each other; %s", n.Name, list(n.Apart), outcome),
			Advice: "check the network and the firewalls between them"})
	}
	if len(n.Held) > 0 {
		out = append(out, Problem{Name: ReplicaHeld, Object: n.Name, Severity: Critical,
			Text:   fmt.Sprintf("node %s holds acknowledged records of partition %s that the primary does not have", n.Name, numbers(n.Held)),
			Advice: fmt.Sprintf(`choose which replica to keep: "millrace cluster recover --partition %d --node NODE" shows what each choice loses`, n.Held[0])})
	}
	return append(out, certificates(n)...)
}

// certificates tells of those that the node would have to go without one day.
func certificates(n Node) []Problem {
	var out []Problem
	if n.Unusable != "" {
		out = append(out, Problem{Name: CertificateUnusable, Object: n.Name, Severity: Warning,
			Text:   fmt.Sprintf("node %s cannot use its updated certificate files: %s", n.Name, n.Unusable),
			Advice: "fix the files; the node reloads them every 10 seconds, and keeps using the previous ones until then"})
	}
	if n.Expiring == "" {
		return out
	}
	p := Problem{Name: CertificateExpires, Object: n.Name, Severity: Warning,
		Text:   fmt.Sprintf("a certificate in %s of node %s expires on %s", n.Expiring, n.Name, n.Expires.UTC().Format(time.DateOnly)),
		Advice: `renew it with "millrace certs DIR --renew"; the node needs no restart`}
	if left := time.Until(n.Expires); left < 0 {
		p.Severity, p.Text = Critical, strings.Replace(p.Text, " expires on ", " expired on ", 1)
	} else if left < ExpiresNow {
		p.Severity = Critical
	}
	if n.Expiring == "ca.crt" {
		p.Advice = "first add a new CA certificate to that file on all nodes and clients, then renew their certificates with the new CA, and remove the old CA certificate"
	}
	return append(out, p)
}

// protection tells that logins can be passed by: who isn't refused as a node may do everything.
func protection(f Facts) []Problem {
	var open []string
	for _, n := range f.Nodes {
		if n.Unprotected {
			open = append(open, n.Name)
		}
	}
	if !f.Logins || len(open) == 0 {
		return nil
	}
	return []Problem{{Name: TLSMissing, Severity: Warning,
		Text:   fmt.Sprintf("clients must authenticate, but anyone who can reach the ports of %s can impersonate a node and gain full access", list(open)),
		Advice: `create certificates with "millrace certs", and restart the nodes one at a time: first all with --certs DIR --tls prefer, then all with --certs DIR`}}
}

func view(v View) []Problem {
	why := ""
	if v.Error != "" {
		why = ": " + v.Error
	}
	switch {
	case v.Replacing != "":
		return []Problem{{Name: ViewFailed, Object: v.Name + " (replacement)", Severity: Warning, Text: fmt.Sprintf("the new version of %s has failed, and the old one remains in use", v.Name) + why,
			Advice: fmt.Sprintf("fix the cause and replace %[1]s again, or run ALTER MATERIALIZED VIEW %[1]s CANCEL REPLACEMENT (ALTER ALERT for an alert)", v.Replacing)}}
	case v.State == "failed" && strings.Contains(v.Error, "millrace cluster salvage"):
		return []Problem{{Name: ViewFailed, Object: v.Name, Severity: Critical, Text: v.Name + " cannot be read" + why,
			Advice: `"millrace cluster salvage" lists what is lost, and gives it up with --unsafe`}}
	case v.State == "failed":
		return []Problem{{Name: ViewFailed, Object: v.Name, Severity: Critical, Text: fmt.Sprintf("view %s has failed", v.Name) + why,
			Advice: "fix the cause, then drop the view and create it again"}}
	case v.State == "held":
		return []Problem{{Name: ViewBehind, Object: v.Name, Severity: Warning, Text: fmt.Sprintf("view %s is stalled", v.Name) + why,
			Advice: `start the nodes that it is waiting for; if one is permanently lost, "millrace cluster remove NODE --force" gives up its state`}}
	case v.State == "backfilling" || v.State == "paused" || v.Lag < BehindAfter: // one that reads its history is behind by nature
		return nil
	}
	p := Problem{Name: ViewBehind, Object: v.Name, Severity: Warning, Text: fmt.Sprintf("view %s is lagging by %s", v.Name, about(v.Lag)),
		Advice: fmt.Sprintf("run EXPLAIN ANALYZE %s to find the slow stage; use fewer columns or keys, or add nodes", v.Name)}
	if v.WaitsFor != "" {
		p.Text += ": it is waiting for " + v.WaitsFor
	}
	if v.Missing > 0 {
		p.Advice = `start the nodes that hold those partitions, or fix the network; "millrace cluster status" on each node shows which nodes it can reach`
	}
	return []Problem{p}
}

func stream(s Stream) []Problem {
	var out []Problem
	if s.QuietAfter > 0 && s.Quiet > s.QuietAfter {
		out = append(out, Problem{Name: SourceQuiet, Object: s.Name, Severity: Warning,
			Text:   fmt.Sprintf("stream %s has received no records for %s", s.Name, about(s.Quiet)),
			Advice: "check the stream's producers or source"})
	}
	if s.Dead > 0 && float64(s.Dead) > DeadShare*float64(s.Appended) {
		share := min(100, 100*float64(s.Dead)/float64(max(s.Appended, 1)))
		out = append(out, Problem{Name: RecordsDead, Object: s.Name, Severity: Warning,
			Text:   fmt.Sprintf("%s of the records appended to stream %s cannot be decoded", percent(share), s.Name),
			Advice: fmt.Sprintf(`run "millrace read %s --dead" to see the records and their errors`, s.Name)})
	}
	return out
}

func deadLetters(c Connector) Problem {
	kind, alter := "source", "ALTER TABLE"
	if c.Sink {
		kind, alter = "sink", "ALTER SINK"
	}
	return Problem{Name: DeadLetters, Object: c.Name, Severity: Warning, Text: fmt.Sprintf("%s %s has stored rows as dead letters", kind, c.Name),
		Advice: fmt.Sprintf("SELECT * FROM dead_letters('%s') shows the rows and the reasons; correct the cause, then run %s %s RESYNC if the connector supports it", c.Name, alter, c.Name)}
}

func connector(c Connector) Problem {
	kind, list, alter := "source", "SHOW SOURCES", "ALTER STREAM (or TABLE)"
	if c.Sink {
		kind, list, alter = "sink", "SHOW SINKS", "ALTER SINK"
	}
	p := Problem{Name: ConnectorAway, Object: c.Name, Severity: Warning, Text: fmt.Sprintf("%s %s cannot reach its external system", kind, c.Name),
		Advice: "it resumes automatically when the system is reachable; " + list + " shows its progress"}
	if c.Failed {
		p.Name, p.Text = ConnectorFailed, fmt.Sprintf("%s %s has failed", kind, c.Name)
		p.Advice = fmt.Sprintf(`fix the reported error; the connector retries every minute, or immediately after "%s %s RESUME"; %s shows its progress`, alter, c.Name, list)
	}
	if c.Behind >= BehindAfter {
		p.Text += ", and its target is lagging by " + about(c.Behind)
	}
	if c.Error != "" {
		p.Text += ": " + c.Error
	}
	return p
}

// steps are those in which times are told, so that a text doesn't change each time that somebody looks.
var steps = []time.Duration{10 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour, 2 * 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour}

func about(d time.Duration) string {
	last := time.Duration(0)
	for _, s := range steps {
		if s <= d {
			last = s
		}
	}
	switch {
	case last == 0:
		return "a few seconds"
	case last < time.Minute:
		return fmt.Sprintf("more than %d seconds", last/time.Second)
	case last < time.Hour:
		return "more than " + count(int(last/time.Minute), "minute")
	case last < 24*time.Hour:
		return "more than " + count(int(last/time.Hour), "hour")
	}
	return "more than " + count(int(last/(24*time.Hour)), "day")
}

func since(d time.Duration) string {
	if d < steps[0] {
		return ""
	}
	return " for " + about(d)
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// percent is coarse, for the same reason.
func percent(share float64) string {
	for _, s := range []int{90, 50, 20, 10, 5, 2} {
		if share > float64(s) {
			return fmt.Sprintf("more than %d %%", s)
		}
	}
	return "more than 1 %"
}

func size(n uint64) string {
	if n >= 10<<30 {
		return fmt.Sprintf("%d GiB", n>>30)
	}
	return fmt.Sprintf("%d MiB", n>>20)
}

// listed bounds what a text names.
const listed = 5

func list(names []string) string {
	if more := len(names) - listed; more > 0 {
		return strings.Join(names[:listed], ", ") + fmt.Sprintf(" and %d more", more)
	}
	return strings.Join(names, ", ")
}

func numbers(ids []uint32) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint(id)
	}
	return list(names)
}
