package simulation

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// faultArguments are the arguments with which a step asks for a fault while it runs: the kind of fault, its delay from the start of the
// step's request, the number of the node, the time until it heals, and the damage to a file meanwhile.
var faultArguments = []string{"fault", "after", "victim", "for", "damage", "file"}

var (
	machineFaults   = []string{"kill", "kill", "power", "power", "stop", "isolate", "cut", "loss", "reset"}
	statementFaults = []string{"cancel", "timeout", "cancel-statement", "cancel-job"}
)

func drawFault(g *generator) string {
	delay := g.between(100*time.Microsecond, 300*time.Millisecond)
	if g.chance(35) {
		return fmt.Sprintf("fault=%s after=%v", oneOf(g, statementFaults...), delay)
	}
	return fmt.Sprintf("%s after=%v", drawMachineFault(g), delay)
}

func drawMachineFault(g *generator) string {
	how := oneOf(g, machineFaults...)
	if (how == "kill" || how == "stop") && g.chance(50) { // after a power loss, damage to the last writes looks like a torn write
		how += drawDamage(g)
	}
	return fmt.Sprintf("fault=%s victim=%d for=%v", how, g.IntN(g.nodes+1), g.between(100*time.Millisecond, 40*time.Second))
}

// disturb schedules the current step's fault, unless an earlier request of the step has had it. c is the session that is about to run a
// statement, or nil for another request. The caller calls finish after the request; a fault of a machine that is not due yet happens then.
func (w *world) disturb(c *session) (finish func()) {
	s := w.step
	if w.disturbed || s.text("fault") == "" {
		return func() {}
	}
	w.disturbed = true
	onMachine := slices.Contains(machineFaults, s.text("fault"))
	if c != nil && s.text("fault") == "timeout" {
		_, _ = c.exec(fmt.Sprintf("SET statement_timeout = %d", max(s.duration("after").Milliseconds(), 1))) // if the node is lost, the statement fails too
		return func() {}
	}
	if s.text("fault") == "cancel-job" {
		w.earlierJobs = w.query("SHOW JOBS").column("id")
	}
	finished := make(chan struct{})
	var striking sync.WaitGroup
	striking.Go(func() {
		select {
		case <-time.After(s.duration("after")):
		case <-finished:
			c = nil
		}
		if onMachine {
			w.strike(s)
		} else if c != nil {
			w.interrupt(c, s.text("fault"))
		}
	})
	return func() {
		close(finished)
		striking.Wait()
	}
}

// undisturbed runs a preparation, and keeps the step's fault for a later request.
func (w *world) undisturbed(prepare func()) {
	w.disturbed = true
	prepare()
	w.disturbed = false
}

// interrupt cancels the statement that c is running. It may have ended already, so errors are expected and ignored.
func (w *world) interrupt(c *session, how string) {
	w.logf("  fault: %s", how)
	if how == "cancel" {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = c.conn.CancelRequest(ctx)
		return
	}
	other, err := w.dial(c.member, "canceller")
	if err != nil {
		return
	}
	defer other.close()
	if how == "cancel-job" {
		jobs, _ := other.exec("SHOW JOBS")
		for _, job := range jobs {
			// The jobs of earlier steps are spared, because the model already contains their results.
			if job["cancelable"] == "t" && !slices.Contains(w.earlierJobs, job["id"]) {
				_, err := other.exec("CANCEL JOB " + job["id"])
				w.jobCanceled = w.jobCanceled || err == nil || transient(err)
			}
		}
		return
	}
	running, _ := other.exec("SHOW STATEMENTS")
	for _, r := range running {
		if r["application"] == driverApplication {
			_, _ = other.exec(fmt.Sprintf("CANCEL STATEMENT '%s'", r["id"]))
		}
	}
}

// strike starts a fault of a machine, which heals in the background. Faults of different machines may overlap.
func (w *world) strike(s Step) {
	m := w.machine(s.number("victim"))
	if m.faulty.Swap(true) {
		return
	}
	how := s.text("fault")
	w.logf("  fault: %s n%d for %v", how, m.number, s.duration("for"))
	heal := func() { w.damage(m, s); w.start(m) }
	switch how {
	case "kill", "power":
		w.kill(m, how == "power")
	case "isolate", "cut":
		others := w.machines()
		if how == "cut" {
			others = []*member{w.members[(m.number+1)%len(w.members)]}
		}
		cut := func(cut bool) {
			for _, other := range others {
				if other != m {
					w.network.Cut(m.ip, other.ip, cut)
					w.network.Cut(other.ip, m.ip, cut)
				}
			}
		}
		cut(true)
		heal = func() { cut(false) }
	case "loss":
		w.network.Lose(m.ip, 0.1)
		heal = func() { w.network.Lose(m.ip, 0) }
	case "reset":
		w.network.Reset(m.ip)
		m.faulty.Store(false)
		return
	}
	go func() {
		if how == "stop" {
			w.shutDown(m)
		}
		time.Sleep(s.duration("for"))
		w.logf("  heal: n%d", m.number)
		heal()
		m.faulty.Store(false)
	}()
}

// heal waits until all faults have healed and all nodes are ready.
func (w *world) heal() {
	for _, m := range w.machines() {
		for m.faulty.Load() {
			time.Sleep(100 * time.Millisecond)
		}
	}
	for _, m := range w.machines() {
		m.mu.Lock()
		p := m.process
		m.mu.Unlock()
		w.awaitReady(p)
	}
}

// settleTime is how long a request whose outcome is unknown may still take effect in a healthy cluster.
const settleTime = 5 * time.Second

// settle waits until the outcome of an interrupted request is final, so that a query can resolve it.
func (w *world) settle() {
	w.heal()
	time.Sleep(settleTime)
	w.catchUp()
	w.awaitJobs()
}
