package scrape

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/prometheus/model/labels"
)

// Saving takes at most one part in saveShare of the time. After a crash, the series that began since get no staleness markers.
const saveShare = 200

// savedTarget is a line of Pool.File, which is compressed with gzip.
type savedTarget struct {
	Key        string          `json:"key"`
	Labels     labels.Labels   `json:"labels"`
	Floats     []labels.Labels `json:"floats"`
	Histograms []labels.Labels `json:"histograms"`
}

// load makes a stopped scraper of each saved target.
func (p *Pool) load() error {
	p.scrapers = map[string]*scraper{}
	f, err := os.Open(p.File)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	text, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for lines := json.NewDecoder(text); ; {
		var t savedTarget
		if err := lines.Decode(&t); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		s := &scraper{target: target{labels: t.Labels}, emit: p.Emit, stop: func() {}, previous: map[uint64]scraped{}}
		for i, series := range append(t.Floats, t.Histograms...) {
			s.previous[series.Hash()] = scraped{labels: series, native: i >= len(t.Floats), tracked: true}
		}
		p.scrapers[t.Key] = s
	}
}

// save replaces the file if series have changed.
func (p *Pool) save() {
	began, series := time.Now(), map[string]map[uint64]scraped{}
	for key, s := range p.scrapers {
		s.mu.Lock()
		series[key], p.unsaved, s.unsaved = s.previous, p.unsaved || s.unsaved, false
		s.mu.Unlock()
	}
	if !p.unsaved {
		return
	}
	err := p.write(series)
	if p.unsaved, p.nextSave = err != nil, began.Add(saveShare*time.Since(began)); err != nil {
		p.Log.Warn("cannot save the series of the targets; retrying", "error", err)
		p.nextSave = began.Add(time.Minute)
	}
}

func (p *Pool) write(series map[string]map[uint64]scraped) error {
	f, err := os.Create(p.File + ".new")
	if err != nil {
		return err
	}
	text := gzip.NewWriter(f)
	for key, all := range series {
		t := savedTarget{Key: key, Labels: p.scrapers[key].labels}
		for _, s := range all {
			if s.tracked && s.native {
				t.Histograms = append(t.Histograms, s.labels)
			} else if s.tracked {
				t.Floats = append(t.Floats, s.labels)
			}
		}
		err = cmp.Or(err, json.NewEncoder(text).Encode(t))
	}
	if err := cmp.Or(err, text.Close(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), p.File)
}
