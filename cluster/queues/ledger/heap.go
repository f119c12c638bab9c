package ledger

import "container/heap"

// jobHeap orders jobs by one of their fields, and then by offset.
type jobHeap struct {
	jobs  []*job
	order heapOrder
}

type heapOrder uint8

const (
	bySince heapOrder = iota
	byDeadline
	byRound
)

func (h *jobHeap) push(j *job) { heap.Push(h, j) }

func (h *jobHeap) remove(j *job) { heap.Remove(h, j.index) }

// first returns the least job, or nil.
func (h *jobHeap) first() *job {
	if len(h.jobs) == 0 {
		return nil
	}
	return h.jobs[0]
}

func (h *jobHeap) Len() int { return len(h.jobs) }

func (h *jobHeap) Less(i, k int) bool {
	a, b := h.jobs[i], h.jobs[k]
	x, y := a.Since, b.Since
	switch h.order {
	case byDeadline:
		x, y = a.Deadline, b.Deadline
	case byRound:
		x, y = a.claim.round, b.claim.round
	}
	return x < y || x == y && a.Offset < b.Offset
}

func (h *jobHeap) Swap(i, k int) {
	h.jobs[i], h.jobs[k] = h.jobs[k], h.jobs[i]
	h.jobs[i].index, h.jobs[k].index = i, k
}

func (h *jobHeap) Push(x any) {
	j := x.(*job)
	j.heap, j.index, h.jobs = h, len(h.jobs), append(h.jobs, j)
}

func (h *jobHeap) Pop() any {
	last := len(h.jobs) - 1
	j := h.jobs[last]
	j.heap, h.jobs[last], h.jobs = nil, nil, h.jobs[:last]
	return j
}
