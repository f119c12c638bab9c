package simulation

import (
	"fmt"
	"time"
)

// diskOperations damage files, and return nodes on outdated disks.
var diskOperations = []operation{
	{name: "damage-all", weight: 2, calm: true, draw: drawDamage, run: func(w *world, s Step) { w.awaitRedundancy(); blackout(w, s) }},
	{name: "rot", weight: 3, calm: true, draw: drawRot, run: rot},
	{name: "scrub", weight: 1, calm: true, draw: func(*generator) string { return "" }, run: func(w *world, _ Step) { w.scrub() }},
	{name: "copy-disks", weight: 2, calm: true, draw: func(*generator) string { return "" }, run: func(w *world, _ Step) { w.awaitRedundancy(); w.copyDisks() }},
	{
		name: "old-disk", weight: 2, calm: true, run: oldDisk,
		draw: func(g *generator) string {
			return fmt.Sprintf("%s all=%v for=%v", drawMachine(g), g.chance(50), g.between(time.Millisecond, 10*time.Second))
		},
	},
}

func (w *world) copyDisks() {
	for _, m := range w.machines() {
		m.mu.Lock()
		m.earlier = m.disk.AfterKill()
		m.mu.Unlock()
	}
}

// oldDisk restarts a node on the last copy of its disk while the other nodes are intact. With all, they crash and restart together with it.
func oldDisk(w *world, s Step) {
	m := w.machine(s.number("node"))
	w.skipIf(m.earlier == nil)
	w.finishUpgrade()
	w.awaitRedundancy()
	w.writeLast(s)
	crashed := []*member{m}
	if s.flag("all") {
		crashed = w.machines()
	}
	for _, c := range crashed {
		w.kill(c, false)
	}
	m.disk = m.earlier.AfterKill()
	time.Sleep(s.duration("for"))
	for _, c := range crashed {
		w.start(c)
	}
	w.awaitRedundancy()
}
