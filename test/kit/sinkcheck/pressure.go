package sinkcheck

import (
	"errors"
	"strconv"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const (
	// backlogRows are enough for several requests of a sink.
	backlogRows = 100
	// slowRate is the speed of a slow target, in bytes per second and connection.
	slowRate = 50_000
)

// fullTarget changes rows while the target accepts nothing. They must wait, and must not become dead letters.
func (r *run) fullTarget() {
	fill := r.Fill
	if fill == nil {
		fill = func(full bool) error { r.Proxy.Fill(full); return nil }
	}
	r.catchUp()
	r.must(fill(true))
	r.changeAll()
	AwaitLag(r.T, r.node)
	r.must(fill(false))
	r.check("after the target was full")
}

// slowTarget interrupts the commit of a backlog to a slow target. The sink resumes from its stored progress, which must not include a row that the target lacks.
func (r *run) slowTarget() {
	r.catchUp()
	r.Proxy.Throttle(slowRate)
	t, before := r.tables[0], r.Proxy.Received()
	var rows []string
	for range backlogRows {
		rows = append(rows, r.newRow(t, t.addKey(), -1, ""))
	}
	r.node.SQL("%s", t.upsert(rows))
	process.Eventually(r.T, func() error {
		if r.Proxy.Received() < before+10*backlogRows { // even compressed, a row has more bytes
			return errors.New("the sink has not started to write the backlog")
		}
		return nil
	})
	r.Proxy.Cut()
	r.alterSinks("PAUSE")
	r.alterSinks("RESUME")
	r.check("after the target was slow")
	r.Proxy.Throttle(0)
	// An abandoned request must not be overtaken by later changes, because some targets are repaired only seconds after a late write.
	process.Eventually(r.T, func() error {
		if r.Proxy.Held() > 0 {
			return errors.New("a request is still delayed")
		}
		return nil
	})
	r.check("after the abandoned requests had arrived")
}

// AwaitLag waits until some sink has been unable to write for many commit intervals.
func AwaitLag(t testing.TB, n *process.Node) {
	t.Helper()
	process.Eventually(t, func() error {
		for _, sink := range n.Show("SHOW SINKS") {
			if lag, _ := strconv.ParseFloat(sink["behind_seconds"], 64); lag > 1.5 || sink["state"] == "away" {
				return nil
			}
		}
		return errors.New("no sink is waiting for its target")
	})
}
