package main

// The queue benchmark measures the CPU time that a server spends on a job: storing it, delivering it, and storing its acknowledgment. Each system has
// one node and one partition or queue. A round sends jobs while the workers receive them, and ends when all are acknowledged.
//
// A worker holds at most a given number of jobs, and acknowledges each job separately. AMQP sends one frame for each acknowledgment, and expects no
// answer. The other protocols send a worker's acknowledgments in one request, and wait until they are stored.
//
// Millrace and RabbitMQ fsync before they confirm a job; Kafka does not. The CPU time of the clients and of the JVM's compilers is not counted.
// Millrace's includes the work that it defers until it is idle.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

const (
	queueWorkers = 8
	jobBytes     = 100
	// sendWindow is the number of jobs that the producer sends before it waits for their confirmations.
	sendWindow = 1000
)

// queueSystem is a server, and one of its protocols.
type queueSystem struct {
	name   string
	cpu    func() float64
	create func(ctx context.Context, queue string) (jobQueue, error) // the queue's connections end with ctx
	own    *nodes                                                    // nil for a peer
}

// jobQueue is one queue of a system.
type jobQueue interface {
	// send returns when the server has confirmed the jobs.
	send(ctx context.Context, jobs [][]byte) error
	// work runs a worker that holds at most prefetch jobs, and adds those that it has acknowledged to done.
	work(ctx context.Context, prefetch int, done *atomic.Int64) error
}

// queueTables prints the results in Markdown.
func (b *bench) queueTables(x nexmark, peers bool, only string) error {
	if wanted(only, "cpu") {
		if err := b.queueRates(x, peers); err != nil {
			return err
		}
	}
	if wanted(only, "memory") {
		return b.queueMemory()
	}
	return nil
}

func (b *bench) queueRates(x nexmark, peers bool) error {
	own, err := b.cluster(1, 1)
	if err != nil {
		return err
	}
	defer own.stop()
	systems := []queueSystem{{"Millrace, share group", own.cpu, shareGroupsOf(own.procs[0].kafka), own}, {"Millrace, SQL", own.cpu, sqlQueuesOf(own), own}}
	if peers {
		for _, start := range []func() (queueSystem, func(), error){b.startShareKafka, b.startRabbitMQ} {
			s, stop, err := start()
			if err != nil {
				return err
			}
			defer stop()
			systems = append(systems, s)
		}
	}
	printHeader("jobs that a worker holds", "system", "jobs per CPU second", "jobs/s")
	for _, prefetch := range []int{100, 1} {
		for i, s := range systems {
			perCPU, perSecond, err := b.measureQueue(x, s, fmt.Sprintf("jobs_%d_%d", prefetch, i), prefetch)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			printRow(fmt.Sprint(prefetch), s.name, number(perCPU), number(perSecond))
			if err := b.write(row{"queue_jobs_per_cpu_s", perCPU, "jobs/s", map[string]any{"system": s.name, "prefetch": prefetch, "per_s": perSecond}}); err != nil {
				return err
			}
		}
	}
	return nil
}

// queueRun is a queue with running workers.
type queueRun struct {
	queue jobQueue
	jobs  [][]byte
	sent  int64
	done  atomic.Int64
}

// measureQueue runs rounds until their rate stops rising, and then measures a longer one.
func (b *bench) measureQueue(x nexmark, s queueSystem, name string, prefetch int) (perCPU, perSecond float64, err error) {
	ctx, cancel := context.WithTimeout(b.ctx, pipelineTimeout)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer fail(nil)
	r := &queueRun{jobs: payloads("json", jobBytes, sendWindow)}
	if r.queue, err = s.create(ctx, name); err != nil {
		return 0, 0, err
	}
	for range queueWorkers {
		workers.Go(func() { fail(r.queue.work(ctx, prefetch, &r.done)) })
	}
	for w := (warmup{}); len(w.warm) == 0; w.add(perSecond) {
		if perSecond, err = r.round(ctx, b.interval()); err != nil {
			return 0, 0, err
		}
	}
	if err := s.finish(ctx); err != nil {
		return 0, 0, err
	}
	if s.own != nil {
		profiled := x.profile(b.ctx, s.own, name)
		defer func() { err = errors.Join(err, profiled()) }()
	}
	cpu, sent := s.cpu(), r.sent
	if perSecond, err = r.round(ctx, warmIntervals*b.interval()); err == nil {
		err = s.finish(ctx)
	}
	return float64(r.sent-sent) / (s.cpu() - cpu), perSecond, err
}

// finish waits for the work that Millrace defers.
func (s queueSystem) finish(ctx context.Context) error {
	if s.own == nil {
		return nil
	}
	if err := retry.Pause(ctx, sealingBegins); err != nil {
		return err
	}
	return s.own.awaitRest(ctx)
}

// round keeps the workers busy for a while, and returns the jobs per second.
func (r *queueRun) round(ctx context.Context, length time.Duration) (float64, error) {
	began, first := time.Now(), r.sent
	for ctx.Err() == nil {
		switch backlog, sending := r.sent-r.done.Load(), time.Since(began) < length; {
		case backlog < 0:
			return 0, fmt.Errorf("%d jobs were delivered twice", -backlog)
		case sending && backlog < 3*sendWindow:
			if err := r.queue.send(ctx, r.jobs); err != nil {
				return 0, err
			}
			r.sent += sendWindow
		case backlog == 0:
			return float64(r.sent-first) / time.Since(began).Seconds(), nil
		default:
			_ = retry.Pause(ctx, time.Millisecond) // the loop checks ctx
		}
	}
	return 0, context.Cause(ctx)
}
