package commits

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/millrace/millrace/proto/internalv1"
)

// Relay implements internalv1.CommitsServer.
func (s *Server) Relay(stream internalv1.Commits_RelayServer) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	results := newOutbox[*internalv1.CommitResult]()
	tasks.Go(func() {
		for {
			batch := results.take(ctx)
			if batch == nil || stream.Send(&internalv1.CommitResults{Results: batch}) != nil { // then Recv fails too
				return
			}
		}
	})
	run := newCallRunner(s, &tasks, func(res *internalv1.CommitResult, urgent bool) {
		if urgent {
			results.add(res, 0)
		} else {
			results.add(res, maxOutcomeDelay) // no client waits for it, so it shares a message with a later result
		}
	})
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		run.start(m.Calls)
	}
}

// callRunner executes the batches of one relay. Each call completes by itself: the end of a transaction can wait for the decision of another one,
// whose write may be in the same batch.
type callRunner struct {
	srv     *Server
	tasks   *sync.WaitGroup
	respond func(res *internalv1.CommitResult, urgent bool) // must not block
	issued  chan struct{}                                   // closed when the partitions have received the writes of all batches so far
}

func newCallRunner(s *Server, tasks *sync.WaitGroup, respond func(*internalv1.CommitResult, bool)) *callRunner {
	r := &callRunner{srv: s, tasks: tasks, respond: respond, issued: make(chan struct{})}
	close(r.issued)
	return r
}

// start begins a batch. It uses a goroutine, because a write can wait for a tick that the end of a transaction in a later batch releases.
func (r *callRunner) start(calls []*internalv1.CommitCall) {
	earlier, issued := r.issued, make(chan struct{})
	r.issued = issued
	r.tasks.Go(func() {
		defer close(issued)
		for _, c := range calls { // commits come first, because they release the keys that the writes may need
			if c.End.GetTick() != 0 {
				r.end(c, false)
			}
		}
		for _, c := range calls {
			if c.Write != nil {
				r.srv.startWrite(c.Write, func(resp *internalv1.CommitWriteResponse) {
					r.respond(&internalv1.CommitResult{Id: c.Id, Write: resp}, true)
				})
			}
		}
		<-earlier // a write that arrives after its abort would hold ticks back until the partition asks for the outcome
		for _, c := range calls {
			if c.End != nil && c.End.Tick == 0 {
				r.end(c, true)
			}
		}
	})
}

func (r *callRunner) end(c *internalv1.CommitCall, urgent bool) {
	r.srv.startEnd(c.End, func(resp *internalv1.CommitEndResponse) {
		r.respond(&internalv1.CommitResult{Id: c.Id, End: resp}, urgent)
	})
}
