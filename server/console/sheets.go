package console

import (
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/access"
)

// keptSheets and keptFor bound the number and the age of the stored texts.
const (
	keptSheets = 64
	keptFor    = 10 * time.Minute
)

// keptSheet is a text that has run, with its results if a page needs them later.
type keptSheet struct {
	id      string
	who     access.Key // the only role that may read it
	at      time.Time
	text    string
	results []*result
}

// sheets stores the texts that the worksheet and the dashboard forms have run last on this node, so that a redirect can refer to one by its ID.
type sheets struct {
	mu   sync.Mutex
	kept []keptSheet // the newest last; guarded by mu
}

// keep stores a text and returns its ID.
func (s *sheets) keep(who access.Key, text string, results []*result) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := rand.Text()
	s.kept = append(s.kept, keptSheet{id, who, time.Now(), text, results})
	s.kept = slices.DeleteFunc(s.kept, func(k keptSheet) bool { return time.Since(k.at) > keptFor })
	s.kept = s.kept[max(0, len(s.kept)-keptSheets):]
	return id
}

// find returns a copy of the newest text that matches, or nil.
func (s *sheets) find(is func(*keptSheet) bool) *keptSheet {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := len(s.kept) - 1; i >= 0; i-- {
		if is(&s.kept[i]) {
			found := s.kept[i]
			return &found
		}
	}
	return nil
}
