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

// minSheetID and maxSheetID bound the length of an ID that a browser has chosen.
const minSheetID, maxSheetID = 16, 64

// keptSheet is a text that has run, with its results if a page needs them later.
type keptSheet struct {
	id      string
	who     access.Key // the only role that may read it
	at      time.Time
	text    string
	results []*result
	running chan struct{} // closed when the results are known, and then nil
}

// sheets stores the texts that the worksheet and the dashboard forms have run last on this node, so that a redirect can refer to one by its ID.
type sheets struct {
	mu   sync.Mutex
	kept []keptSheet // the newest last; guarded by mu
}

// keep stores a text and returns its ID.
func (s *sheets) keep(who access.Key, text string, results []*result) string {
	id := rand.Text()
	s.add(keptSheet{id: id, who: who, text: text, results: results})
	return id
}

// begin stores a text that starts to run. The browser may choose its ID, so that it can find the results after it has canceled the request.
func (s *sheets) begin(who access.Key, id, text string) (_ string, finish func([]*result)) {
	if len(id) < minSheetID || len(id) > maxSheetID {
		id = rand.Text()
	}
	running := make(chan struct{})
	s.add(keptSheet{id: id, who: who, text: text, running: running})
	return id, func(results []*result) {
		s.add(keptSheet{id: id, who: who, text: text, results: results})
		close(running)
	}
}

// add stores a text in place of the role's earlier one with its ID.
func (s *sheets) add(sheet keptSheet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sheet.at = time.Now()
	s.kept = slices.DeleteFunc(s.kept, func(k keptSheet) bool { return time.Since(k.at) > keptFor || k.id == sheet.id && k.who == sheet.who })
	s.kept = append(s.kept[max(0, len(s.kept)-keptSheets+1):], sheet)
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
