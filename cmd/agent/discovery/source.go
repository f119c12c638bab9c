// Package discovery finds scrape targets through DNS, HTTP and Kubernetes, with the settings and the meta labels that Prometheus has for them.
//
// A source that fails keeps its last targets, because an outage of discovery must not end their series.
package discovery

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/common/config"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/retry"
)

const (
	// maxTargets bounds the targets of a source, before relabeling.
	maxTargets = 500_000
	// requestTimeout is the least time that a lookup or a request gets.
	requestTimeout = 30 * time.Second
)

// Config is an element of a job's list for one kind of discovery. Configurations that are deeply equal find the same targets.
type Config interface {
	// Validate checks the settings without using the network, and makes their paths relative to a directory.
	Validate(dir string) error
	// run reports all targets after its first attempt and after each change, until ctx ends. With an error, it reports those that it still knows.
	// report keeps the slice.
	run(ctx context.Context, report func([]labels.Labels, error))
}

// Source runs a Config in the background.
type Source struct {
	Config Config
	Stop   func() // waits until the source has ended

	attempted chan struct{} // is closed after the first report

	mu      sync.Mutex
	targets []labels.Labels
	version uint64
	err     error
}

// Start starts a source, which logs when it begins to fail and when it recovers.
func Start(ctx context.Context, c Config, log *slog.Logger) *Source {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	s := &Source{Config: c, attempted: make(chan struct{}), Stop: func() {
		cancel()
		running.Wait()
	}}
	running.Go(func() {
		c.run(ctx, func(targets []labels.Labels, err error) {
			if ctx.Err() == nil {
				s.update(targets, err, log)
			}
		})
	})
	return s
}

func (s *Source) update(targets []labels.Labels, err error, log *slog.Logger) {
	slices.SortFunc(targets, labels.Compare)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(targets) > maxTargets {
		targets, err = s.targets, fmt.Errorf("discovery found more than %d targets", maxTargets)
	}
	if err != nil && s.err == nil {
		log.Error("cannot discover targets; the known ones are still scraped", "error", err)
	} else if err == nil && s.err != nil {
		log.Info("discovery works again")
	}
	if s.err = err; s.version == 0 {
		close(s.attempted)
	}
	if s.version == 0 || !slices.EqualFunc(targets, s.targets, labels.Equal) {
		s.targets, s.version = targets, s.version+1
	}
}

// Targets returns the labels of the targets, which the caller must not change. The version is 0 before the first attempt, and grows with each change.
func (s *Source) Targets() (targets []labels.Labels, version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.targets, s.version
}

// Wait waits for the first attempt, and returns the current error.
func (s *Source) Wait(ctx context.Context) error {
	select {
	case <-s.attempted:
	case <-ctx.Done():
		return ctx.Err()
	}
	return s.Err()
}

// Err returns the error of the last attempt.
func (s *Source) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// poll calls refresh at an interval, and sooner after an error. As in Prometheus, a call may take the whole interval.
func poll(ctx context.Context, interval time.Duration, refresh func(context.Context) error) {
	backoff := retry.Backoff{Min: min(time.Second, interval), Max: interval}
	for pause := time.Duration(0); retry.Pause(ctx, pause) == nil && ctx.Err() == nil; {
		request, cancel := context.WithTimeout(ctx, max(interval, requestTimeout))
		if pause = interval; refresh(request) != nil {
			pause = backoff.Next()
		} else {
			backoff.Reset()
		}
		cancel()
	}
}

// HTTPSettings are the keys for authentication, TLS and proxies. The type lacks the library's method UnmarshalYAML, which would refuse the other
// keys of a section.
type HTTPSettings config.HTTPClientConfig

// Validate checks the settings, and makes their paths relative to a directory.
func (h *HTTPSettings) Validate(dir string) error {
	settings := (*config.HTTPClientConfig)(h)
	settings.SetDirectory(dir)
	return settings.Validate()
}

// Group is an element of static_configs, of a discovery file, or of the response of HTTP discovery.
type Group struct {
	Targets []string          `yaml:"targets" json:"targets"`
	Labels  map[string]string `yaml:"labels" json:"labels"`
}

// Flatten returns the labels of the targets of groups. Each gets the label origin, unless its value is empty.
func Flatten(groups []Group, origin labels.Label) (targets []labels.Labels) {
	for _, g := range groups {
		b := labels.NewBuilder(labels.FromMap(g.Labels)).Set(origin.Name, origin.Value)
		for _, address := range g.Targets {
			targets = append(targets, b.Set(addressLabel, address).Labels())
		}
	}
	return targets
}

const addressLabel = "__address__"
