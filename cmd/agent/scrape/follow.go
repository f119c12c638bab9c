package scrape

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/cmd/agent/discovery"
)

// discoverEvery is how often the files of file_sd_configs and the other sources are checked for changes.
const discoverEvery = time.Second

// follower follows the targets of one job.
type follower struct {
	job     *Job
	files   map[string]discoveredFile
	sources []followedSource
	targets map[string]target
	dropped int // by relabeling
}

type discoveredFile struct {
	hash uint64
	relabeled
}

type followedSource struct {
	*discovery.Source
	version uint64
	relabeled
}

func (j *Job) static() []labels.Labels {
	return discovery.Flatten(j.Static, labels.Label{Name: fileLabel})
}

const fileLabel = "__meta_filepath"

// incomplete reports whether a source has not made its first attempt, so that a missing target may still exist.
func (d *follower) incomplete() bool {
	return slices.ContainsFunc(d.sources, func(s followedSource) bool { return s.version == 0 })
}

// failure returns a current reason why the job may lack targets.
func (d *follower) failure() (err error) {
	for _, s := range d.sources {
		err = cmp.Or(err, s.Err(), s.err)
	}
	for _, path := range slices.Sorted(maps.Keys(d.files)) {
		err = cmp.Or(err, d.files[path].err)
	}
	return err
}

// refresh returns all targets by their keys, or nil if nothing has changed. A file that has become unreadable keeps its targets: it may be half written.
func (d *follower) refresh() (targets map[string]target, err error) {
	before, changed := d.files, d.files == nil
	d.files = map[string]discoveredFile{}
	for _, f := range d.job.Files {
		for _, pattern := range f.Patterns {
			paths, _ := filepath.Glob(pattern) // Load has checked the pattern
			for _, path := range paths {
				now, failure := d.read(path, before[path])
				d.files[path], changed, err = now, changed || now.hash != before[path].hash, errors.Join(err, failure)
			}
		}
	}
	for i, s := range d.sources {
		if discovered, version := s.Targets(); version != s.version {
			now := d.job.targetsOf(discovered)
			d.sources[i], changed, err = followedSource{s.Source, version, now}, true, errors.Join(err, now.err)
		}
	}
	if !changed && len(before) == len(d.files) {
		return nil, err
	}
	all := []relabeled{d.job.targetsOf(d.job.static())}
	for _, f := range d.files {
		all = append(all, f.relabeled)
	}
	for _, s := range d.sources {
		all = append(all, s.relabeled)
	}
	targets, d.dropped = map[string]target{}, 0
	for _, some := range all {
		for _, t := range some.targets {
			targets[t.key()] = t
		}
		d.dropped += some.dropped
	}
	return targets, err
}

// read reports an error once for each content.
func (d *follower) read(path string, f discoveredFile) (discoveredFile, error) {
	text, err := os.ReadFile(path)
	hash := xxhash.Sum64(text)
	if hash == f.hash {
		return f, nil
	}
	var groups []discovery.Group
	if f.hash = hash; err == nil && strings.EqualFold(filepath.Ext(path), ".json") {
		err = json.Unmarshal(bytes.TrimPrefix(text, []byte("\ufeff")), &groups)
	} else if err == nil {
		err = decodeYAML(text, &groups)
	}
	if err == nil {
		f.relabeled = d.job.targetsOf(discovery.Flatten(groups, labels.Label{Name: fileLabel, Value: path}))
		err = f.err
	}
	if err != nil {
		f.err = fmt.Errorf("%s: %w", path, err)
	}
	return f, f.err
}

// Targets runs the job's discovery once, and returns the number of its targets.
func (j *Job) Targets(ctx context.Context) (count int, err error) {
	d := follower{job: j}
	for _, c := range j.discoveries() {
		s := discovery.Start(ctx, c, slog.New(slog.DiscardHandler))
		d.sources, err = append(d.sources, followedSource{Source: s}), errors.Join(err, s.Wait(ctx))
		s.Stop()
	}
	targets, failure := d.refresh()
	if err = errors.Join(err, failure); err != nil {
		err = fmt.Errorf("job %q: %w", j.Name, err)
	}
	return len(targets), err
}
