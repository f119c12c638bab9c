package scrape

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/common/model"

	"github.com/millrace/millrace/cmd/agent/discovery"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record/sample"
)

// Pool scrapes the targets of one configuration after another, and ends the series that a change leaves behind.
type Pool struct {
	Agent string              // the host name under which the targets and jobs are reported
	File  string              // keeps the series of the targets across restarts
	Emit  func(*sample.Batch) // is called concurrently with the samples of each scrape
	Log   *slog.Logger
	// ReportTargets adds series about all targets and jobs, which changes the results of SQL over all samples. Without it, only the jobs with
	// invalid settings are reported.
	ReportTargets bool

	scrapers map[string]*scraper // by job and target, and that of the reporter
	reporter reporter
	sources  []*discovery.Source
	unsaved  bool
	nextSave time.Time
}

// Run scrapes until ctx ends. It calls reloaded every second, which returns a new configuration, the reason that there is none, or neither.
func (p *Pool) Run(ctx context.Context, c *Config, reloaded func() (*Config, error)) {
	if err := p.load(); err != nil {
		p.Log.Warn("cannot read the series of the previous run; those of removed targets get no staleness markers", "error", err)
	}
	p.reporter.scraper = cmp.Or(p.scrapers[reporterKey], &scraper{emit: p.Emit, stop: func() {}})
	p.reporter.agent, p.reporter.reports, p.scrapers[reporterKey] = p.Agent, p.ReportTargets, p.reporter.scraper
	var jobs []*follower
	for err := error(nil); ctx.Err() == nil; c, err = reloaded() {
		if err != nil {
			p.Log.Error("cannot reload the scrape configuration; the previous one stays in effect", "error", err)
			p.reporter.invalid[""] = fmt.Errorf("cannot reload the configuration, so the previous one stays in effect: %w", err)
		} else if c != nil {
			jobs = p.configure(c, jobs)
			p.connect(ctx, jobs)
		}
		if p.discover(jobs) {
			p.reconcile(ctx, jobs)
		}
		p.reporter.report(jobs)
		if time.Now().After(p.nextSave) {
			p.save()
		}
		_ = retry.Pause(ctx, discoverEvery)
	}
	for _, s := range p.scrapers {
		s.stop()
	}
	closeIdle(jobs)
	p.connect(ctx, nil)
	p.save()
}

// configure returns the jobs of a new configuration. A running job that has become invalid continues with its previous settings.
func (p *Pool) configure(c *Config, running []*follower) (jobs []*follower) {
	p.reporter.job, p.reporter.invalid = &Job{external: c.Jobs[0].external}, map[string]error{}
	for _, j := range c.Jobs {
		jobs = append(jobs, &follower{job: j})
	}
	for _, failed := range c.Failed {
		named := func(d *follower) bool { return d.job.Name == failed.Name }
		if i := slices.IndexFunc(running, named); i >= 0 && !slices.ContainsFunc(jobs, named) {
			p.Log.Error("a job is invalid, and continues with its previous settings", "error", failed.Err)
			jobs = append(jobs, &follower{job: running[i].job})
			failed.Err = fmt.Errorf("the job continues with its previous settings: %w", failed.Err)
		} else {
			p.Log.Error("a job cannot run; the other jobs are not affected", "error", failed.Err)
		}
		p.reporter.invalid[failed.Name] = failed.Err
	}
	closeIdle(running)
	return jobs
}

// connect gives the jobs their sources, and stops all others. Equal settings share a source, which also keeps its targets across a reload.
func (p *Pool) connect(ctx context.Context, jobs []*follower) {
	var used []*discovery.Source
	for _, d := range jobs {
		for _, c := range d.job.discoveries() {
			i := slices.IndexFunc(p.sources, func(s *discovery.Source) bool { return reflect.DeepEqual(s.Config, c) })
			if i < 0 {
				i, p.sources = len(p.sources), append(p.sources, discovery.Start(ctx, c, p.Log.With("job", d.job.Name)))
			}
			d.sources, used = append(d.sources, followedSource{Source: p.sources[i]}), append(used, p.sources[i])
		}
	}
	p.sources = slices.DeleteFunc(p.sources, func(s *discovery.Source) bool {
		unused := !slices.Contains(used, s)
		if unused {
			s.Stop()
		}
		return unused
	})
}

func closeIdle(jobs []*follower) {
	for _, d := range jobs {
		d.job.client.CloseIdleConnections()
	}
}

func (p *Pool) discover(jobs []*follower) (changed bool) {
	for _, d := range jobs {
		targets, err := d.refresh()
		if err != nil {
			p.Log.Error("cannot read targets", "job", d.job.Name, "error", err)
		}
		if targets != nil {
			d.targets, changed = targets, true
			d.job.targets.Store(int64(len(targets)))
		}
	}
	return changed
}

// reconcile starts and stops scrapers. A new one inherits the series of a removed one with the same labels, so that they have no gap.
// For the same reason, a target is not removed while the discovery of its job is incomplete.
func (p *Pool) reconcile(ctx context.Context, jobs []*follower) {
	removed, added := p.scrapers, map[string][]*scraper{}
	p.scrapers, p.unsaved = map[string]*scraper{reporterKey: p.reporter.scraper}, true
	delete(removed, reporterKey)
	for _, d := range jobs {
		for key, t := range d.targets {
			key = fmt.Sprint(d.job.Name, " ", xxhash.Sum64String(key)) // it is saved, and a URL may have a secret
			s := removed[key]
			if s != nil && s.job == d.job {
				delete(removed, key)
			} else {
				log := p.Log.With("job", d.job.Name, "instance", t.labels.Get(model.InstanceLabel))
				s = &scraper{job: d.job, target: t, agent: p.Agent, reports: p.ReportTargets, emit: p.Emit, log: log, previous: map[uint64]scraped{}}
				added[t.labels.String()] = append(added[t.labels.String()], s)
			}
			p.scrapers[key] = s
		}
	}
	for key, old := range removed {
		mayExist := func(d *follower) bool {
			return d.incomplete() && d.job.Name == key[:max(strings.LastIndexByte(key, ' '), 0)]
		}
		if p.scrapers[key] == nil && added[old.labels.String()] == nil && slices.ContainsFunc(jobs, mayExist) {
			p.scrapers[key] = old
			continue
		}
		old.stop()
		if same := p.scrapers[key]; same != nil {
			maps.Copy(same.previous, old.previous)
		} else if heirs := added[old.labels.String()]; heirs != nil {
			maps.Copy(heirs[0].previous, old.previous)
		} else {
			old.finish(old.newResult(time.Now().UnixMilli()))
		}
	}
	for _, alike := range added {
		for _, s := range alike {
			s.start(ctx)
		}
	}
}

func (s *scraper) start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	s.stop = func() {
		cancel()
		running.Wait()
	}
	running.Go(func() { s.run(ctx) })
}
