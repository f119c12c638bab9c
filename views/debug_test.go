package views

import (
	"fmt"
	"strings"
)

// dump tells what the runtime holds, for a test that got stuck.
func (rt *Runtime) dump() string {
	rt.reg.mu.Lock()
	defer rt.reg.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "%s has closed ticks from %d to %d\n", rt.cfg.NodeID, rt.closed.Lowest(), rt.closed.Highest())
	for k, s := range rt.reg.sources {
		fmt.Fprintf(&b, " source %v %s", k, s)
	}
	for _, g := range rt.reg.groups {
		g.mu.Lock()
		fmt.Fprintf(&b, " group %s stage %d %s\n", g.view.Name, g.plan.Index, g.state)
		for i, s := range g.feeds {
			if f := s.feed; f != nil {
				fmt.Fprintf(&b, "  source %d local %v %+v\n", i, f.From.Local() != nil, f.Request)
			}
		}
		for _, t := range g.targets {
			fmt.Fprintf(&b, "  target %d idle %v\n", t.p, t.Idle())
		}
		g.mu.Unlock()
	}
	return b.String()
}
