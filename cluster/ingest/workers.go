package ingest

import (
	"sync"
	"sync/atomic"
)

const (
	// maxWorkers bounds the goroutines of one stream of appends.
	maxWorkers = 4
	// workerQueue bounds the batches that wait for each worker. Their bytes count as in flight.
	workerQueue = 4
	// heavyBatch is the payload size above which validating a batch costs more than passing it to a worker.
	heavyBatch = 16 << 10
)

// workers validate the batches of one stream in parallel, because a connection can deliver more than one core can check. The batches of a
// partition stay in order. One goroutine submits the jobs and finally calls close.
type workers struct {
	lanes  []worker
	guard  func(func() error) func() error // turns a panic into an error
	failed func(error)                     // receives that error; the worker then runs no more jobs
	wait   sync.WaitGroup
}

type worker struct {
	jobs    chan func() // nil until the worker's goroutine starts
	pending atomic.Int32
}

func newWorkers(guard func(func() error) func() error, failed func(error)) *workers {
	return &workers{lanes: make([]worker, min(processors, maxWorkers)), guard: guard, failed: failed}
}

// do runs a job after the earlier jobs of its partition. A small job runs inline if none is pending.
func (a *workers) do(partition uint32, bytes int, job func()) {
	l := &a.lanes[int(partition)%len(a.lanes)]
	if bytes < heavyBatch && l.pending.Load() == 0 {
		job()
		return
	}
	if l.jobs == nil {
		l.jobs = make(chan func(), workerQueue)
		a.wait.Go(func() { a.run(l) })
	}
	l.pending.Add(1)
	l.jobs <- job
}

func (a *workers) run(l *worker) {
	err := a.guard(func() error {
		for job := range l.jobs {
			job()
			l.pending.Add(-1)
		}
		return nil
	})()
	if err != nil {
		a.failed(err)
		for range l.jobs { // the submitter must not block
		}
	}
}

// close waits for all jobs.
func (a *workers) close() {
	for i := range a.lanes {
		if jobs := a.lanes[i].jobs; jobs != nil {
			close(jobs)
		}
	}
	a.wait.Wait()
}
