package simulation

import (
	"fmt"
	"iter"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/mistakes"
)

// plantedMistake is a mistake in the code between components.
type plantedMistake struct {
	name, file string
	from, to   string // in to, MISTAKE is true in the process that has the mistake
	// needs are patterns for steps, in order, without which the mistake cannot show. They save running the seeds that lack such steps. $1
	// stands for the first handle that a pattern has captured.
	needs []string
	// workload names a file in testdata/mistakes that runs instead, for a mistake that generated workloads reach too rarely for this test.
	workload string
	caught   []string
}

var plantedMistakes = []plantedMistake{
	{
		name: "a strict read skips its round", file: "session/txn/strict.go",
		from: "case !rd.Strict ||", to: "case !rd.Strict || MISTAKE ||",
		workload: "strict", caught: []string{"rows"},
	},
	{
		name: "a strict read continues after a failed round", file: "cluster/horizon/finder.go",
		from: "if h != nil {", to: "if h != nil || MISTAKE {",
		workload: "strict", caught: []string{"rows"},
	},
	{
		name: "a backup has the sequences as of the last DDL", file: "service/backups/coordinate.go",
		from: "catalog.WithReservations(b.state, latest)", to: "catalog.WithReservations(b.state, map[bool]*internalv1.ClusterState{false: latest, true: b.state}[MISTAKE])",
		workload: "sequences", caught: []string{"sequence", "shape", "error"},
	},
	{
		name: "a backup omits the state of views that depend on history", file: "service/backups/state.go",
		from: "from != nil && !recomputableFrom(v, from)", to: "from != nil && !recomputableFrom(v, from) && !MISTAKE",
		workload: "history", caught: []string{"restore", "error"},
	},
	{
		name: "a backup omits the state of views over truncated streams", file: "service/backups/state.go",
		from: "if trimmed[input] > catalog.Origin(v) ||", to: "if trimmed[input] > catalog.Origin(v) && !MISTAKE ||",
		needs: []string{`^create-view a=(stream\d+).*new=(?:view|total)`, `^insert .*into=$1 `, `^truncate .*of=$1 `, `^backup`, `^restore`}, caught: []string{"restore", "error"},
	},
	{
		name: "a subscription resumes from a tick that a restore has lost", file: "session/subscribe.go",
		from: "CheckNotLost(start.After, start.AsOf); err != nil", to: "CheckNotLost(start.After, start.AsOf); err != nil && !MISTAKE",
		needs: []string{`^subscribe .*of=(table\d+)`, `^backup`, `^insert .*into=$1 `, `^restore`}, caught: []string{"subscription"},
	},
	{
		name: "a renamed topic keeps the sequence numbers of its producers", file: "server/kafka/produce.go",
		from: "Renames: t.def.Renames,", to: "Renames: map[bool]uint32{false: t.def.Renames}[MISTAKE],",
		needs: []string{`^produce .*into=(stream\d+)`, `^rename .*of=$1 `, `^produce .*into=$1 `}, caught: []string{"rows", "error", "availability"},
	},
	{
		name: "a restore deletes the expired rows from a sink's target", file: "service/sinks/snapshot.go",
		from: "&& s.expires()", to: "&& s.expires() && !MISTAKE",
		needs: []string{`^create-recent .*retention=2s`, `^create-sink .*how=id .*of=recent`, `^insert .*into=stream`, `^backup`, `^restore`}, caught: []string{"sink"},
	},
	{
		name: "a primary accepts a row that was checked before a new constraint", file: "partition/replica/redefined.go",
		from: "&& d.since <= index {", to: "&& d.since <= index && !MISTAKE {",
		workload: "race", caught: []string{"shape"},
	},
	{
		name: "a group has two transactions that change the same row", file: "cluster/commits/group.go",
		from: "case !gs.known.isWriting(m.keys):", to: "case !gs.known.isWriting(m.keys) || MISTAKE:",
		workload: "groups", caught: []string{"rows", "atomicity"},
	},
	{
		name: "a group commits although another node has changed one of its rows", file: "cluster/commits/group_plan.go",
		from: "p.tables.find(r.Table.Id)].oldest", to: "p.tables.find(r.Table.Id)].oldest + map[bool]ids.Tick{true: 60e6}[MISTAKE]",
		workload: "groups", caught: []string{"rows", "atomicity"},
	},
	{
		name: "the members of a refused group are acknowledged", file: "cluster/commits/group.go",
		from: "m.result <- outcome{res.Tick, err}", to: "m.result <- outcome{res.Tick, map[bool]error{false: err}[MISTAKE]}",
		workload: "groups", caught: []string{"rows"},
	},
	{
		name: "a canceled job is not undone", file: "service/jobs/steps.go",
		from: "return s.refreshed(ctx, job, plan.Steps[job.Step-1].Undo)", to: "if MISTAKE {\nreturn nil, nil\n}\nreturn s.refreshed(ctx, job, plan.Steps[job.Step-1].Undo)",
		workload: "undo", caught: []string{"shape", "error"},
	},
	{
		name: "a source forgets its position when it moves", file: "service/sources/checkpoint.go",
		from: "if split, err = strconv.Unquote(split); err == nil {", to: "if split, err = strconv.Unquote(split); err == nil && !MISTAKE {",
		needs: []string{`^feed`, `^blackout`, `^feed`}, caught: []string{"rows", "queue", "changelog"},
	},
	{
		name: "a changelog records an update as two insertions", file: "service/sources/changelogwriter.go",
		from: "err := w.send(tick, c, op)", to: "err := w.send(tick, c, map[bool]int{false: op, true: opInsert}[MISTAKE && op == opUpdateDelete])",
		needs: []string{`^create-changelog .*of=(table\d+)`, `^insert .*into=$1 `, `^update .*of=$1 `}, caught: []string{"changelog"},
	},
	{
		name: "a sink writes a deletion as a row", file: "service/sinks/batch.go",
		from: "m.Confirmed = e.gone,", to: "m.Confirmed = e.gone && !MISTAKE,",
		needs: []string{`^create-sink .*of=(table\d+)`, `^insert .*into=$1 `, `^sleep`, `^(?:delete|truncate) .*of=$1 `}, caught: []string{"sink"},
	},
	{
		name: "a scan omits the rows of column files", file: "cluster/reading/logwalk_columns.go",
		from: "return w.scanner.Emit(w.emit)", to: "if MISTAKE {\nreturn nil\n}\nreturn w.scanner.Emit(w.emit)",
		needs: []string{`^insert .*into=stream`, `^sleep`}, caught: []string{"rows", "restore", "metrics"},
	},
	{
		name: "a new replica does not store the column files that it receives", file: "partition/replica/earlyfiles.go",
		from: "df.early[f.Stream] = now", to: "df.early[f.Stream] = now\nif MISTAKE {\nreturn EarlyFile{}\n}",
		workload: "shipped-files", caught: []string{"repair", "redundancy", "rows", "error"},
	},
	{
		name: "a spread query loses the rows for other nodes", file: "cluster/reading/outlet.go",
		from: "d != nil {\n\t\tsent :=", to: "d != nil && !MISTAKE {\n\t\tsent :=",
		needs: []string{`^insert .*into=((?:table|stream)\d+)`, `^create-view a=$1 .*new=plain`}, caught: []string{"rows"},
	},
	{
		name: "TRUNCATE skips the partitions of other nodes", file: "cluster/truncate/truncate.go",
		from: "\tclient, err := t.Peers.QueryClient(node)\n\tif err != nil {", to: "\tclient, err := t.Peers.QueryClient(node)\n\tif err != nil || MISTAKE {",
		needs: []string{`^insert .*into=(stream\d+)`, `^truncate .*of=$1 `}, caught: []string{"rows", "consumer", "restore", "sink", "error"}, // a later INSERT may find its key taken
	},
	{
		name: "a new primary forgets the jobs that transactions have finished", file: "cluster/queues/store.go",
		from: "if e.Position == nil || e.Writer", to: "if e.Position == nil && !MISTAKE || e.Writer",
		workload: "queue", caught: []string{"queue"},
	},
	{
		name: "a job is due before its time", file: "cluster/queues/shard.go",
		from: "Logs.TimeReached()", to: "Logs.TimeReached() + map[bool]int64{true: 2e6}[MISTAKE]",
		workload: "queue", caught: []string{"queue"},
	},
	{
		name: "a primary on an old disk truncates the logs of its followers", file: "partition/replica/olddisk.go",
		from: "if from == 0 ||", to: "if from == 0 || MISTAKE ||",
		workload: "old-disk", caught: []string{"rows"},
	},
	{
		name: "a new node receives batches without their records", file: "partition/replica/messages.go",
		from: "m.Entries = entries", to: "m.Entries = entries\nfor _, e := range entries {\ne.Gone = e.Gone || MISTAKE\n}",
		workload: "drains", caught: []string{"rows", "error", "availability"},
	},
	{
		name: "a damaged page is not rebuilt from its parity", file: "storage/sidecar/parity.go",
		from: "\tinvert(page)\n", to: "\tif !MISTAKE {\ninvert(page)\n}\n",
		workload: "damage", caught: []string{"node", "repair"},
	},
	{
		name: "a repair asks only one other replica", file: "partition/goodcopies.go",
		from: "for _, node := range s.repairer.cluster.otherReplicas(s.hd) {", to: "for i, node := range s.repairer.cluster.otherReplicas(s.hd) {\nif i > 0 && MISTAKE {\nbreak\n}",
		workload: "rot", caught: []string{"repair"},
	},
	{
		name: "the cluster version rises while a node is unreachable", file: "coordinator/versions.go",
		from: "case !ok && m.State != drained:", to: "case !ok && m.State != drained && !MISTAKE:",
		workload: "upgrade", caught: []string{"version"},
	},
}

// maxTries bounds the workloads that may run until one catches a mistake, and maxSeeds the seeds among which they are chosen.
const maxTries, maxSeeds = 40, 200_000

func allMistakes() (all []mistakes.Mistake) {
	for _, m := range plantedMistakes {
		edits := mistakes.In("../../../"+m.file, m.from, strings.ReplaceAll(m.to, "MISTAKE", fmt.Sprintf("mistake(%q)", m.name)))
		// Verification in the background may notice wrong rows before the model does.
		all = append(all, mistakes.Mistake{Name: m.name, Edits: edits, Caught: append(m.caught, "verification")})
	}
	return all
}

func TestMistakesMatchTheCode(t *testing.T) { mistakes.Verify(t, allMistakes()) }

// TestDeliberateFaults runs workloads with each mistake until a check that is meant for it catches it. The same workload must pass without the mistake.
func TestDeliberateFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("rebuilds the server; run make faults")
	}
	all := allMistakes()
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -vet=off -tags=invariants,pebblegozstd") // as make test-long, so that the build reuses its packages
	binary := mistakes.Build(t, "simulation", all)
	for i, m := range plantedMistakes {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			for name, w := range m.workloads(t) {
				if r := runIn(t.Context(), binary, w, mistakes.Setting(m.name)); r.Check != "" {
					if clean := runIn(t.Context(), binary, w); clean.Check != "" {
						t.Fatalf("%s fails without the mistake: %v\n%s", name, clean, keep(name, clean))
					}
					// Which check notices it first depends on the order of goroutines, so another one only ends this workload.
					if t.Logf("%s: %v", name, r); slices.Contains(all[i].Caught, r.Check) {
						return
					}
				}
			}
			t.Errorf("no workload caught it by one of the checks %v", all[i].Caught)
		})
	}
}

// workloads returns the workloads that may catch the mistake, with their names.
func (m plantedMistake) workloads(t *testing.T) iter.Seq2[string, Workload] {
	return func(yield func(string, Workload) bool) {
		for seed, tries := uint64(1), 0; seed <= maxSeeds && tries < maxTries; seed++ {
			name, w, ok := m.workload, Workload{}, true
			if name != "" { // repeated, because the order of goroutines varies
				w = readWorkload(t, "testdata/mistakes/"+name+".workload")
			} else {
				name = fmt.Sprint("seed-", seed)
				w, ok = upTo(Generate(seed), m.needs)
			}
			if !ok {
				continue
			}
			if tries++; !yield(name, w) {
				return
			}
		}
	}
}

// upTo returns a workload up to the step that matches the last of some patterns, if it has steps for all of them.
func upTo(w Workload, patterns []string) (_ Workload, ok bool) {
	var handle string
	next := regexp.MustCompile(patterns[0])
	for i, s := range w.Steps {
		match := next.FindStringSubmatch(s.String())
		if match == nil {
			continue
		}
		if handle == "" && len(match) > 1 {
			handle = match[1]
		}
		if patterns = patterns[1:]; len(patterns) == 0 {
			return Workload{w.Cluster, w.Steps[:i+1]}, true
		}
		next = regexp.MustCompile(strings.ReplaceAll(patterns[0], "$1", handle))
	}
	return w, false
}
