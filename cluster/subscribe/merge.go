package subscribe

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// changeQueue is how many changes wait between a partition's or node's reader and the merge.
const changeQueue = 2

// change is a view's output delta at a tick, or the news that nothing more comes up to tick.
type change struct {
	tick ids.Tick
	rows *record.Delta // nil: done through tick
}

func put(ctx context.Context, ch chan<- change, c change) error {
	select {
	case ch <- c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// errInputEnded is the error of merge when the input that is furthest behind has been closed.
var errInputEnded = errors.New("an input has ended")

// merge brings the inputs' changes in the order of their ticks, then the news how far all of them are done. There is one at
// least, and each is in order. It reads only from the input that is furthest behind, so that the others wait in their bounded queues.
func merge(ctx context.Context, inputs []<-chan change, after ids.Tick, take func(change) error) error {
	done := make([]ids.Tick, len(inputs))
	for i := range done {
		done[i] = after
	}
	waiting := map[ids.Tick][]*record.Delta{}
	// Within a tick, the changes are ordered by input, so that a sink that resumes a commit reads them in the same order.
	origins := map[ids.Tick][]int{}
	told := after
	for {
		behind := 0
		for i := range done {
			if done[i] < done[behind] {
				behind = i
			}
		}
		if low := done[behind]; low > told {
			for _, t := range ticksUpTo(waiting, low) {
				for _, d := range waiting[t] {
					if err := take(change{t, d}); err != nil {
						return err
					}
				}
				delete(waiting, t)
				delete(origins, t)
			}
			if err := take(change{tick: low}); err != nil {
				return err
			}
			told = low
		}
		select {
		case c, open := <-inputs[behind]:
			if !open {
				return errInputEnded
			}
			if c.rows != nil {
				at, _ := slices.BinarySearch(origins[c.tick], behind+1)
				waiting[c.tick], origins[c.tick] = slices.Insert(waiting[c.tick], at, c.rows), slices.Insert(origins[c.tick], at, behind)
				done[behind] = max(done[behind], c.tick-1)
			} else {
				done[behind] = max(done[behind], c.tick)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func ticksUpTo(waiting map[ids.Tick][]*record.Delta, low ids.Tick) []ids.Tick {
	var out []ids.Tick
	for t := range waiting {
		if t <= low {
			out = append(out, t)
		}
	}
	slices.Sort(out)
	return out
}
