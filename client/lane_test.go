package client

import (
	"testing"
	"time"
)

func TestSealAt(t *testing.T) {
	const ms = time.Millisecond
	opened := time.Unix(1000, 0)
	for _, c := range []struct {
		name                    string
		callback, large         bool
		most, short, beat, want time.Duration
	}{
		{name: "after a pause", most: 5 * ms, short: ms, beat: -time.Second, want: ms},
		{name: "records keep coming", most: 5 * ms, short: ms, beat: 3 * ms, want: 3 * ms},
		{name: "somebody waits for the acknowledgement", callback: true, most: 5 * ms, short: ms, beat: 3 * ms, want: ms},
		{name: "batches are large", large: true, most: 5 * ms, short: ms, beat: 3 * ms, want: ms},
		{name: "less was asked for", most: 2 * ms, short: ms, beat: 3 * ms, want: 2 * ms},
		{name: "acknowledgements are slow", most: 50 * ms, short: 20 * ms, beat: 3 * ms, want: 20 * ms},
		{name: "other lanes put the beat off", most: 50 * ms, short: ms, beat: 30 * ms, want: beat},
	} {
		l := &lane{p: &Producer{opts: producerOptions{linger: c.most}}, large: c.large, open: &batch{opened: opened}}
		if c.callback {
			l.open.callbacks = append(l.open.callbacks, func(Ack, error) {})
		}
		if got := l.sealAt(c.short, opened.Add(c.beat)).Sub(opened); got != c.want {
			t.Errorf("%s: sealed after %v, want %v", c.name, got, c.want)
		}
	}
}
