package agent

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// maxSeries bounds the series of which something came since they were last sent, and the gauges that are remembered.
	maxSeries = 100_000
	// maxSamples bounds the times of a series that quantiles are taken of: of more, so many are chosen at random.
	maxSamples = 1000
	// maxMembersOfSet bounds what a set counts.
	maxMembersOfSet = 100_000
	// gaugeKept is for how many flushes a gauge that nobody sets is remembered, for changes to it.
	gaugeKept = 360
)

// statsD adds up the figures that clients of StatsD send, and puts the sums into a stream: counts and times as those of an interval, gauges as they are.
type statsD struct {
	StatsDInput
	host string
	out  *output

	mu     sync.Mutex
	series map[string]*series
}

// series is what came of one since the last flush; of a gauge, its value.
type series struct {
	name, typ string
	labels    []string // names and values
	value     float64
	count     float64 // of times, as if all had been sent
	samples   []float64
	seen      int // values
	set       map[string]struct{}
	idle      int // flushes since a gauge was set
}

func newStatsD(in StatsDInput, host string, out *output) *statsD {
	return &statsD{StatsDInput: in, host: host, out: out, series: map[string]*series{}}
}

func (in *statsD) run(ctx context.Context) error {
	var flushing sync.WaitGroup
	flushed, stop := context.WithCancel(ctx)
	flushing.Go(func() {
		tick := time.NewTicker(time.Duration(in.Every))
		defer tick.Stop()
		for flushed.Err() == nil {
			select {
			case <-tick.C:
			case <-flushed.Done():
			}
			in.flush(time.Now())
		}
	})
	var err error
	if network, addr := in.split(); network == udp {
		err = serveDatagrams(ctx, addr, func(message []byte, _ string) { in.take(string(message)) })
	} else {
		err = in.serveConns(ctx, in.out.log, in.serve)
	}
	stop()
	flushing.Wait()
	if err != nil {
		return fmt.Errorf("statsd: %w", err)
	}
	return nil
}

func (in *statsD) serve(ctx context.Context, conn net.Conn) {
	serveMessages(ctx, conn, in.out.log, readLine, func(line []byte) { in.take(string(line)) })
}

// take adds up the lines of a message.
func (in *statsD) take(message string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for line := range strings.Lines(message) {
		if line = strings.TrimSpace(line); line == "" || strings.HasPrefix(line, "_e{") || strings.HasPrefix(line, "_sc|") {
			continue // events and checks of Datadog's are no figures
		}
		if err := in.line(line); err != nil {
			in.out.lose(1, fmt.Errorf("%.100q: %w", line, err))
		}
	}
}

// types are what StatsD's letters mean in the column type.
var types = map[string]string{"c": "delta", "m": "delta", "g": "gauge", "s": "gauge", "ms": "delta summary", "h": "delta summary", "d": "delta summary"}

// line adds NAME:VALUE|TYPE|@RATE|#TAG:VALUE,TAG:VALUE, of which there may be several values.
func (in *statsD) line(line string) error {
	head, rest, ok := strings.Cut(line, "|")
	name, values, named := strings.Cut(head, ":")
	if !ok || !named || name == "" {
		return errors.New("expected NAME:VALUE|TYPE")
	}
	parts := strings.Split(rest, "|")
	letter, typ := parts[0], types[parts[0]]
	if typ == "" {
		return fmt.Errorf("unknown type %q", letter)
	}
	name, tags, _ := strings.Cut(name, ",") // as Telegraf and InfluxDB have them
	labels := tagsOf(nil, tags, "=")
	rate := 1.0
	for _, p := range parts[1:] {
		if text, ok := strings.CutPrefix(p, "@"); ok {
			r, err := strconv.ParseFloat(text, 64)
			if err != nil || !(r > 0 && r <= 1) {
				return fmt.Errorf("the rate %q is not between 0 and 1", text)
			}
			rate = r
		} else if text, ok := strings.CutPrefix(p, "#"); ok {
			labels = tagsOf(labels, text, ":")
		}
	}
	s, err := in.find(letter, name, typ, labels)
	for value := range strings.SplitSeq(values, ":") {
		if err == nil {
			err = s.add(letter, value, rate)
		}
	}
	return err
}

// tagsOf adds tags that are separated by commas. One without a value is true.
func tagsOf(labels []string, tags, between string) []string {
	for tag := range strings.SplitSeq(tags, ",") {
		name, value, ok := strings.Cut(tag, between)
		if !ok {
			value = "true"
		}
		if name != "" {
			labels = append(labels, name, value)
		}
	}
	return labels
}

// find returns the series of a name and labels, in whatever order those come.
func (in *statsD) find(letter, name, typ string, labels []string) (*series, error) {
	key := make([]string, 0, len(labels)/2)
	for i := 0; i < len(labels); i += 2 {
		key = append(key, labels[i]+"\x00"+labels[i+1])
	}
	slices.Sort(key)
	id := letter + "\x00" + name + "\x00" + strings.Join(key, "\x00")
	s := in.series[id]
	if s == nil {
		if len(in.series) >= maxSeries {
			return nil, fmt.Errorf("the limit of %d series has been reached", maxSeries)
		}
		s = &series{name: name, typ: typ, labels: labels}
		in.series[id] = s
	}
	s.idle = 0
	return s, nil
}

// add adds a value, of which only a part of all were sent.
func (s *series) add(letter, text string, rate float64) error {
	if letter == "s" {
		if s.set == nil {
			s.set = map[string]struct{}{}
		}
		if len(s.set) < maxMembersOfSet {
			s.set[text] = struct{}{}
		}
		s.value = float64(len(s.set))
		s.seen++
		return nil
	}
	v, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
		return fmt.Errorf("%q is not a number", text)
	}
	s.seen++
	switch {
	case s.typ == "delta":
		s.value += v / rate
	case letter == "g":
		if text[0] == '+' || text[0] == '-' { // a change
			v += s.value
		}
		s.value = v
	default:
		s.value += v / rate
		s.count += 1 / rate
		if len(s.samples) < maxSamples {
			s.samples = append(s.samples, v)
		} else if i := rand.IntN(s.seen); i < maxSamples {
			s.samples[i] = v
		}
	}
	return nil
}

// quantiles are those of times that are told.
var quantiles = []float64{0.5, 0.9, 0.99, 1}

// flush puts what came since the last time into the stream.
func (in *statsD) flush(now time.Time) {
	in.mu.Lock()
	var records [][]byte
	add := func(s *series, suffix string, value float64, labels ...string) {
		records = append(records, hostSample(now, s.name+suffix, s.typ, "", in.host, value, slices.Concat(s.labels, labels)...))
	}
	for id, s := range in.series {
		switch {
		case s.seen == 0: // nothing that came was a number
		case s.typ == "delta summary":
			add(s, "_count", s.count)
			add(s, "_sum", s.value)
			slices.Sort(s.samples)
			for _, q := range quantiles {
				add(s, "", s.samples[int(q*float64(len(s.samples)-1)+0.5)], "quantile", strconv.FormatFloat(q, 'g', -1, 64))
			}
		case s.idle == 0:
			add(s, "", s.value)
		}
		if s.typ != "gauge" || s.set != nil || s.idle >= gaugeKept {
			delete(in.series, id)
		}
		s.idle++
	}
	in.mu.Unlock()
	if len(records) > 0 {
		in.out.put(context.Background(), records, nil)
	}
}
