package console

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/access"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

const (
	// askedFor is how long an answer of the nodes is good for all pages: many open ones cost as much as one.
	askedFor = 900 * time.Millisecond
	// maxAskers bounds the answers that are kept, as each user has his own.
	maxAskers = 64
)

// asked is an answer that the pages of one user share: others may see more, or less.
type asked[T any] struct {
	mu sync.Mutex // held while somebody asks: others wait for the answer
	by map[access.Key]answer[T]
}

type answer[T any] struct {
	at      time.Time
	catalog uint64 // Backend.CatalogIndex before the value was read
	value   T
}

// get returns the cached answer if it is recent and the catalog has not changed, so that a page shows an object as soon as it is created.
func (a *asked[T]) get(ctx context.Context, backend Backend, ask func(context.Context) (T, error)) (T, error) {
	var none T
	catalog := backend.CatalogIndex()
	who, err := asker(ctx, backend)
	if err != nil {
		return none, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if had, ok := a.by[who]; ok && had.catalog >= catalog && time.Since(had.at) < askedFor {
		return had.value, nil
	}
	// The one who asks may leave; those who wait want the answer all the same.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loadTimeout)
	defer cancel()
	value, err := ask(ctx)
	if err == nil {
		if a.by == nil || len(a.by) >= maxAskers {
			a.by = map[access.Key]answer[T]{}
		}
		a.by[who] = answer[T]{time.Now(), catalog, value}
	}
	return value, err
}

// asker is who asks, from wherever.
func asker(ctx context.Context, door Door) (access.Key, error) {
	who, err := door.Who(ctx)
	return who.Key(), err
}

// forget makes the next one ask again: something was changed here.
func (a *asked[T]) forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.by = nil
}

func (s *Server) cluster(ctx context.Context) (*millracev1.DescribeResponse, error) {
	return s.described.get(ctx, s.backend, func(ctx context.Context) (*millracev1.DescribeResponse, error) {
		return s.backend.Describe(ctx, &millracev1.DescribeRequest{})
	})
}

func (s *Server) figures(ctx context.Context) (*Figures, error) {
	return s.figured.get(ctx, s.backend, s.backend.Figures)
}
