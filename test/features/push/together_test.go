package push

import (
	"bufio"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
)

// After each event, all relations have their rows as of its tick, also while writes overlap the snapshot and a reconnection.
func TestSeveralViewsAtOneTick(t *testing.T) {
	n := start(t)
	n.SQL("CREATE TABLE idle (id INT PRIMARY KEY); INSERT INTO idle VALUES (1)")
	const writes = 90
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for i := range writes {
			_, err := n.Try(fmt.Sprintf("INSERT INTO posts VALUES (%d, %d, 'x', %d) ON CONFLICT (id) DO UPDATE SET price = excluded.price; INSERT INTO clicks VALUES (%d)", i%7, i%2, i%5, i))
			if err != nil {
				t.Error(err)
			}
		}
	})
	queries := map[string]string{"p": "posts AS OF TICK %d WHERE reader = 1", "t": "totals AS OF TICK %d", "c": "clicks AS OF TICK %d", "i": "idle AS OF TICK %d"}
	bags := map[string]bag{"p": {}, "t": {}, "c": {}, "i": {}}
	for after := uint64(0); len(bags["c"]) < writes && !t.Failed(); {
		resp, err := send(bounded(t), n, "GET", fmt.Sprint("/subscribe?p=posts&p.reader=1&t=totals&c=clicks&i=idle&_after=", after), "")
		if err != nil {
			t.Fatal(err)
		}
		s := &eventSubscriber{lines: bufio.NewReader(resp.Body)}
		for i := 0; i < 25 && len(bags["c"]) < writes; i++ {
			var event struct {
				Tick    uint64
				Changes []struct {
					View   string
					Weight int
					Row    json.RawMessage
				}
			}
			if _, data, err := s.event(); err != nil || json.Unmarshal([]byte(data), &event) != nil || event.Tick <= after {
				t.Fatal(resp.Status, data, err)
			}
			after = event.Tick
			for _, c := range event.Changes {
				bags[c.View].add(rowText(c.Row), c.Weight)
			}
			for label, from := range queries {
				expectBag(t, from, bags[label], queryBag(n, "SELECT * FROM "+fmt.Sprintf(from, after)))
			}
		}
		resp.Body.Close()
	}
	for query, status := range map[string]int{"": 400, "a.id=1": 400, "a=posts&a.nothing=1": 400, "a=posts&b=nothing": 404} {
		ask(t, n, "GET", "/subscribe?"+query, "").expect(t, query, status, "")
	}
}
