package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/ring"
)

// firstTick is before all ticks of a case; a tick is a second, so that windows over arrival differ.
const (
	firstTick = ids.Tick(1_000_000)
	tickStep  = ids.Tick(1_000_000)
)

// tickAfter is the tick of step i; that of step -1 is before all records.
func tickAfter(i int) ids.Tick { return firstTick + ids.Tick(i+1)*tickStep }

// placed is a record where it is in the logs.
type placed struct {
	Record
	object    *Object
	partition int
	offset    int64
	tick      ids.Tick
	time      int64  // of its arrival, in microseconds
	key       []byte // nil: none
	event     []byte // its event time as JSON; nil: none
	watermark *int64 // of the records before it in its partition, in microseconds
	deleted   bool   // of a table
}

// ledger knows what both sides have to know of the logs: where records are, and the watermarks.
type ledger struct {
	c          *Case
	partitions int
	objects    map[string]*Object
	next       map[string][]int64  // offsets, by partition
	highest    map[string][]*int64 // event times
	inherited  map[string][]*int64 // event times of the partitions that were added
	rotor      int
}

func newLedger(c *Case, partitions int) *ledger {
	l := &ledger{c: c, partitions: partitions, objects: map[string]*Object{}, next: map[string][]int64{}, highest: map[string][]*int64{},
		inherited: map[string][]*int64{}}
	for i := range c.Objects {
		o := &c.Objects[i]
		l.objects[o.Name] = o
		l.next[o.Name], l.highest[o.Name] = make([]int64, partitions), make([]*int64, partitions)
		l.inherited[o.Name] = make([]*int64, partitions)
	}
	return l
}

// records returns the records of step i, with their keys but without their places.
func (l *ledger) records(i int) ([]placed, error) {
	var out []placed
	for _, r := range l.c.Steps[i].Records {
		o := l.objects[r.Object]
		if o == nil {
			continue
		}
		fields := map[string]json.RawMessage{}
		if err := json.Unmarshal([]byte(r.JSON), &fields); err != nil {
			return nil, fmt.Errorf("%s: %w", r.JSON, err)
		}
		p := placed{Record: r, object: o, deleted: fields["_deleted"] != nil}
		if raw := fields["ts"]; string(raw) != "null" {
			p.event = raw
		}
		keys := o.PrimaryKey
		if o.Key != "" {
			keys = []string{o.Key}
		}
		for _, k := range keys {
			if raw := fields[k]; raw != nil && string(raw) != "null" {
				p.key = append(append(p.key, raw...), ',')
			}
		}
		if p.key != nil {
			p.key = p.key[:len(p.key)-1]
		}
		out = append(out, p)
	}
	return out, nil
}

// place gives the records of step i the places that the case says.
func (l *ledger) place(i int) ([]placed, error) {
	records, err := l.records(i)
	for r := range records {
		p := &records[r]
		p.partition, p.tick, p.time = p.Partition%l.partitions, tickAfter(i), int64(tickAfter(i))
		if p.Partition < 0 {
			if p.partition = int(ring.Partition(p.key, l.partitions)); p.key == nil {
				l.rotor++
				p.partition = l.rotor % l.partitions
			}
		}
		next := l.next[p.Object]
		p.offset = next[p.partition]
		next[p.partition]++
		err = errors.Join(err, l.observe(p))
	}
	return records, err
}

// observe tells a record the watermark before it. It is called in the order of each log.
func (l *ledger) observe(p *placed) error {
	if !p.object.Watermark {
		return nil
	}
	high := &l.highest[p.object.Name][p.partition]
	if seen := later(*high, l.inherited[p.object.Name][p.partition]); seen != nil {
		w := *seen - p.object.DelayUs
		p.watermark = &w
	}
	if p.event == nil {
		return nil
	}
	var at time.Time
	if err := json.Unmarshal(p.event, &at); err != nil {
		return err
	}
	if us := at.UnixMicro(); *high == nil || us > **high {
		*high = &us
	}
	return nil
}

// watermark is a stream's, over all partitions; nil while there is none.
func (l *ledger) watermark(o *Object) *int64 {
	var least *int64
	for _, h := range l.highest[o.Name] {
		if h == nil {
			return nil
		}
		if w := *h - o.DelayUs; least == nil || w < *least {
			least = &w
		}
	}
	return least
}
