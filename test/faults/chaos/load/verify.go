package load

import (
	"context"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"time"

	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/test/faults/chaos/check"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
)

var (
	equalVerifications = regexp.MustCompile(`(?m)^millrace_view_verifications_total\{of="(\w+)",result="equal"\} (\d+)$`)
	// A node logs each difference that it finds, by statement or in the background, and whether or not it is confirmed.
	loggedDifference = regexp.MustCompile(`(?m)^.*a view differ.*$`)
)

// verifications adds up the nodes' counters across their restarts. Only verifyViews changes it.
type verifications struct {
	last  map[*cluster.Node]map[string]int
	total map[string]int
}

func (v *verifications) scrape(n *cluster.Node) {
	if v.last[n] == nil {
		v.last[n] = map[string]int{}
	}
	text, err := n.Metrics()
	if err != nil {
		return
	}
	for _, match := range equalVerifications.FindAllStringSubmatch(text, -1) {
		of := match[1]
		count, _ := strconv.Atoi(match[2]) // it has only digits
		if v.total[of] += count; count >= v.last[n][of] {
			v.total[of] -= v.last[n][of]
		}
		v.last[n][of] = count
	}
}

// verifyViews runs VERIFY VIEW on any node until ctx ends.
func (l *Load) verifyViews(ctx context.Context) {
	l.verified = verifications{last: map[*cluster.Node]map[string]int{}, total: map[string]int{}}
	views := []string{"kept"}
	for _, r := range l.relations {
		if r.Kind == check.View {
			views = append(views, r.Name)
		}
	}
	for ; ctx.Err() == nil; sleep(ctx, time.Second) {
		nodes := l.c.Nodes()
		n, sql := nodes[rand.IntN(len(nodes))], "VERIFY VIEW "+views[rand.IntN(len(views))]
		if !n.Serving() || n.Previous() {
			continue
		}
		if _, _, err := execute(ctx, n, nil, sql, l.made); err != nil && ctx.Err() == nil {
			l.failures.add("verify: " + status.Code(err).String())
		}
		for _, n := range nodes {
			l.verified.scrape(n)
		}
	}
}

// JudgeVerifications reports each difference that a node has logged, and returns the number of comparisons without one. It must follow Stop.
func (l *Load) JudgeVerifications() (rows, replicas int) {
	for n := range l.verified.last {
		log, err := os.ReadFile(n.LogFile())
		if err != nil {
			l.f.Add("verification", "%v", err)
		}
		for _, line := range loggedDifference.FindAll(log, 3) {
			l.f.Add("verification", "%s logs %s", n.Name, line)
		}
	}
	return l.verified.total["rows"], l.verified.total["replicas"]
}
