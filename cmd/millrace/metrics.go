package main

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/prometheus/common/config"
	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/metricsimport"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/service/promquery"
)

// importLogEvery is how often an import reports its progress if there is no terminal for a bar.
const importLogEvery = 30 * time.Second

// importOptions are the flags of metrics import.
type importOptions struct {
	metricsimport.Config
	match, start, end, httpConfig string
}

func (a *app) metricsCommand() *cobra.Command {
	var o importOptions
	imports := &cobra.Command{
		Use:   "import URL",
		Short: "Copy the history of a running Prometheus",
		Long: `Copy the samples of a running Prometheus to a metrics stream, by remote read. The import includes
native histograms and staleness markers. It creates the stream if necessary.

The --state directory records the progress. After an interruption, run the same command again: it
continues without losing or repeating a sample. After a complete import, the same command copies
the samples that Prometheus has stored since.`,
		Example: `  millrace metrics import http://prometheus:9090
  millrace metrics import http://prometheus:9090 --match '{job="node"}' --start 2026-01-01`,
		Args: cobra.ExactArgs(1),
	}
	f := imports.Flags()
	f.SortFlags = false
	f.StringVar(&o.Stream, "stream", sample.DefaultStream, "destination stream")
	f.StringVar(&o.match, "match", "", "PromQL selector of the series to copy (default: all series)")
	f.StringVar(&o.start, "start", "", "time of the first sample to copy, as a date in UTC or in RFC 3339 (default: the oldest sample)")
	f.StringVar(&o.end, "end", "", "time before which the import ends, in the same forms (default: one minute ago)")
	f.BoolVar(&o.KeepExternalLabels, "external-labels", false, "store Prometheus's external labels in every series, as remote write and the agent do")
	f.StringVar(&o.httpConfig, "http-config", "", "YAML file with the authentication, TLS and proxy settings for Prometheus, as in a scrape job")
	f.StringVar(&o.State, "state", "millrace-import", "directory that records the progress")
	addr := addrFlag(imports)
	imports.RunE = func(c *cobra.Command, args []string) error {
		if err := o.parse(args[0]); err != nil {
			return err
		}
		return a.importMetrics(c.Context(), *addr, o.Config)
	}
	c := &cobra.Command{Use: "metrics", Short: "Import metrics from Prometheus", Example: imports.Example}
	c.AddCommand(imports)
	return c
}

// parse completes the configuration from the texts of the command line.
func (o *importOptions) parse(address string) (err error) {
	if o.URL, err = url.Parse(address); err != nil || o.URL.Host == "" || o.URL.Scheme != "http" && o.URL.Scheme != "https" {
		return usagef("the URL of Prometheus must have the form http://HOST:PORT or https://HOST:PORT")
	}
	if o.match != "" {
		if o.Matchers, err = promquery.Parser().ParseMetricSelector(o.match); err != nil {
			return usagef("--match: %w", err)
		}
	}
	if o.Start, err = parseImportTime("--start", o.start); err != nil {
		return err
	}
	if o.End, err = parseImportTime("--end", o.end); err != nil {
		return err
	}
	settings := &config.DefaultHTTPClientConfig
	if o.httpConfig != "" {
		if settings, _, err = config.LoadHTTPConfigFile(o.httpConfig); err != nil {
			return usagef("--http-config: %w", err)
		}
	}
	o.HTTP, err = config.NewClientFromConfig(*settings, "import")
	return err
}

func parseImportTime(flag, text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil || text == "" {
			return t, nil
		}
	}
	return time.Time{}, usagef("%s %q: expected a time such as 2026-01-31 or 2026-01-31T12:00:00Z", flag, text)
}

func (a *app) importMetrics(ctx context.Context, to target, cfg metricsimport.Config) error {
	c, err := connect(ctx, to)
	if err != nil {
		return err
	}
	defer c.Close()
	const steps = 1000
	terminal, logged := isTerminal(a.stderr), time.Now()
	bar := progressbar.NewOptions64(steps, progressbar.OptionSetWriter(a.stderr), progressbar.OptionSetVisibility(terminal), progressbar.OptionSetWidth(20),
		progressbar.OptionThrottle(reportInterval/2), progressbar.OptionClearOnFinish(), progressbar.OptionSetPredictTime(true))
	cfg.Notice = func(format string, args ...any) {
		_ = bar.Clear() // the bar is only a display
		fmt.Fprintf(a.stderr, "note: "+format+"\n", args...)
	}
	cfg.Progress = func(p metricsimport.Progress) {
		text := fmt.Sprintf("%s samples, at %s", humanCount(p.Samples), p.Reached.UTC().Format("2006-01-02 15:04"))
		done := int64(steps * p.Reached.Sub(p.From).Seconds() / max(p.To.Sub(p.From).Seconds(), 1))
		if terminal {
			bar.Describe(text)
			_ = bar.Set64(done)
		} else if time.Since(logged) >= importLogEvery {
			logged = time.Now()
			fmt.Fprintf(a.stderr, "%d%%: %s\n", 100*done/steps, text)
		}
	}
	p, err := metricsimport.Run(ctx, c, cfg)
	_ = bar.Clear()
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("interrupted after %s samples; run the same command to resume", humanCount(p.Samples))
	case err != nil && p.Samples > 0:
		return fmt.Errorf("%w; run the same command to resume", err)
	case err != nil:
		return err
	}
	fmt.Fprintf(a.stdout, "imported %s samples into %s; the history is complete up to %s\n", humanCount(p.Samples), cfg.Stream, p.To.UTC().Format(time.RFC3339Nano))
	return nil
}
