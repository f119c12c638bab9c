package replacer

import (
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

type sinkAt ids.Tick

func (s sinkAt) Lags(_ *catalogcache.Snapshot, _ uint64, tick ids.Tick) bool {
	return ids.Tick(s) < tick
}

func TestReplacedViewWaitsForItsSinks(t *testing.T) {
	swap := uint64(time.Now().AddDate(-1, 0, 0).UnixMicro())
	c := &catalogcache.Snapshot{Views: map[ids.StreamID]*internalv1.ViewDef{1: {Id: 1, ReplacedBy: 2}, 2: {Id: 2, FirstTick: swap}}}
	for taken, want := range map[uint64]bool{swap - 1: true, swap: false} {
		if got := New(Deps{Sinks: sinkAt(taken)}).sinkNeeds(c, c.Views[1]); got != want {
			t.Errorf("a sink at %d needs the view that was replaced at %d: %v", taken, swap, got)
		}
	}
}
