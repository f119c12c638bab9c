package agent

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cmd/agent/scrape"
	"github.com/millrace/millrace/record/sample"
)

// ScrapeInput scrapes the targets of a Prometheus configuration.
type ScrapeInput struct {
	Config        string // the path of a prometheus.yml
	Stream        string
	ReportTargets *bool `toml:"report_targets"` // see scrape.Pool; nil means true

	loaded *scrape.Config
}

func (in *ScrapeInput) validate() (err error) {
	if in.Stream = orElse(in.Stream, sample.DefaultStream); in.Config == "" {
		return errors.New("config: specify a prometheus.yml")
	}
	in.loaded, err = scrape.Load(in.Config)
	return err
}

// run scrapes, and reads the configuration again whenever the count of reloads changes. host and file are for scrape.Pool.
func (in ScrapeInput) run(ctx context.Context, out *output, host, file string, reloads *atomic.Int64) error {
	warn := func(c *scrape.Config) *scrape.Config {
		for _, warning := range c.Warnings {
			out.log.Warn(warning, "file", in.Config)
		}
		return c
	}
	pool := scrape.Pool{
		Agent: orElse(host, "unknown"), File: file, ReportTargets: in.ReportTargets == nil || *in.ReportTargets,
		Emit: func(samples *sample.Batch) { out.putSamples(ctx, samples) }, Log: out.log,
	}
	done := int64(0)
	pool.Run(ctx, warn(in.loaded), func() (*scrape.Config, error) {
		if reloads == nil || reloads.Load() == done {
			return nil, nil
		}
		done = reloads.Load()
		c, err := scrape.Load(in.Config)
		if err != nil {
			return nil, err
		}
		out.log.Info("reloaded the scrape configuration", "file", in.Config)
		return warn(c), nil
	})
	return nil
}

// putSamples puts a scrape in parts, because an entry must fit into a batch.
func (o *output) putSamples(ctx context.Context, samples *sample.Batch) {
	var records [][]byte
	size := 0
	for i := range samples.Len() {
		record, _ := samples.Record(i)
		if records, size = append(records, record), size+len(record); size >= entryBytes || i == samples.Len()-1 {
			o.put(ctx, records, nil)
			records, size = records[:0], 0
		}
	}
}

// hostSample returns the record of a metric that the agent has measured or aggregated. labels are names and values.
func hostSample(at time.Time, name, typ, unit, host string, value float64, labels ...string) []byte {
	key := sample.Key{Type: []byte(typ), Unit: []byte(unit), Host: []byte(host)}
	for i := 0; i+1 < len(labels); i += 2 {
		if labels[i+1] != "" {
			key.AddLabel([]byte(labels[i]), []byte(labels[i+1]))
		}
	}
	key.Name = []byte(name)
	return key.Append(new(sample.Codec).Append(nil, sample.Point{Time: at.UnixMicro(), Value: value}, nil))
}

// seriesPlacement stands in for the key of a metrics stream, so that the samples of a series are in one partition. The records of earlier releases
// begin with their time and have no placement, so an entry that is sent again after an upgrade goes where it went before.
func seriesPlacement(record []byte) (key []byte, ok bool) {
	if bytes.HasPrefix(record, []byte(`{"time":`)) && bytes.Contains(record, []byte(`,"value":`)) {
		return nil, false
	}
	for _, member := range []string{`"instance":"`, `"host":"`, sample.AgentLabel + `":"`} {
		if _, rest, found := bytes.Cut(record, []byte(member)); found {
			key, _, ok = bytes.Cut(rest, []byte{'"'})
			break
		}
	}
	return key, ok
}

// keepUndeclared undoes the fitting of the canonical records that have members without a column, which would become labels.
func keepUndeclared(records, fitted [][]byte) {
	var codec sample.Codec
	for i, record := range records {
		if p, key := codec.Split(record); len(p.Histogram) > 0 || bytes.HasPrefix(key, []byte(`,"_help":`)) || bytes.HasPrefix(key, []byte(`,"_derived":`)) {
			fitted[i] = record
		}
	}
}
