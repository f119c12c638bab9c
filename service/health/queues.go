package health

import "fmt"

// Names of the problems with queues and share groups.
const (
	QueueStalled   = "queue_stalled"
	QueueHolding   = "queue_holding"
	QueueDiscarded = "queue_discarded"
)

// Queue is a queue or share group with a problem.
type Queue struct {
	Name, Source string
	Error        string // why it does not deliver all its jobs
	Holds        string // the stream that it keeps beyond its retention, if any
	Discarded    bool   // it has recently lost unfinished jobs
}

func queueProblems(queues []Queue) (out []Problem) {
	reported := map[[2]string]bool{} // a share group is listed for each of its topics
	for _, q := range queues {
		add := func(applies bool, name, text, advice string) {
			if key := [2]string{name, q.Name}; applies && !reported[key] {
				reported[key], out = true, append(out, Problem{Name: name, Object: q.Name, Severity: Warning, Text: text, Advice: advice})
			}
		}
		add(q.Error != "", QueueStalled, fmt.Sprintf("queue %s does not deliver all its jobs: %s", q.Name, q.Error),
			"check that its workers acknowledge their jobs; SHOW QUEUES has the jobs in flight and the failures")
		add(q.Holds != "", QueueHolding, fmt.Sprintf("stream %s keeps records beyond its retention, because retention and compaction stop at the first unfinished job of queue %s", q.Holds, q.Name),
			"start or add workers, or drop the queue; if the job is not due yet, raise the retention, or remove the job with CANCEL FROM and keep such jobs in a stream of their own")
		add(q.Discarded, QueueDiscarded, fmt.Sprintf("records of %s were deleted in the last hour before %s had finished them", q.Source, q.Name),
			"SHOW QUEUES counts them as discarded; unless they were deleted on purpose, add workers or raise the retention")
	}
	return out
}
