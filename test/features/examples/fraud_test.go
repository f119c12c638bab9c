package examples

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

type payment struct {
	ID               int
	Card, City       string
	Amount, Lon, Lat float64
	At               time.Time
}

// uniquePayments returns the payments up to a time, in order and without duplicates.
func uniquePayments(r *run, through time.Time) []payment {
	payments := filter(decode[payment](r, "payments"), func(p payment) bool { return !p.At.After(through) })
	slices.SortFunc(payments, func(a, b payment) int { return cmp.Or(a.At.Compare(b.At), a.ID-b.ID) })
	return slices.Compact(payments)
}

// fraudCases returns the rows of fraud_cases by rule. The data is shorter than both WITHIN clauses.
func fraudCases(payments []payment) map[string][]row {
	cases := map[string][]row{}
	for card, list := range groupBy(payments, func(p payment) string { return p.Card }) {
		tries := 0
		for i, p := range list {
			if p.Amount > 500 && tries >= 3 {
				cases["card testing"] = append(cases["card testing"], row{p.ID, card, p.At, fmt.Sprintf("%d small payments, then %.2f", tries, p.Amount)})
			}
			if tries++; p.Amount >= 3 {
				tries = 0
			}
			before := list[max(i-1, 0)]
			if km := metres(before.Lon, before.Lat, p.Lon, p.Lat) / 1000; km > max(100, 900*p.At.Sub(before.At).Hours()) {
				cases["impossible travel"] = append(cases["impossible travel"], row{p.ID, card, p.At, fmt.Sprintf("%s to %s, %.0f km", before.City, p.City, km)})
			}
		}
	}
	return cases
}

func TestFraud(t *testing.T) {
	t.Parallel()
	r := start(t, "fraud", "1s")
	through := r.end.Add(-6 * time.Second).Truncate(10 * time.Second).Add(-time.Millisecond) // the watermark has passed it
	payments := uniquePayments(r, through)
	cases := fraudCases(payments)
	for _, rule := range []string{"card testing", "impossible travel"} {
		r.expect(cases[rule], "SELECT payment, card, at, detail FROM fraud_cases WHERE rule = $1 AND at <= $2", rule, through)
	}
	var volume []row
	for window, list := range groupBy(payments, func(p payment) time.Time { return p.At.Truncate(10 * time.Second) }) {
		amount := 0.0
		for _, p := range list {
			amount += p.Amount
		}
		volume = append(volume, row{window, len(list), amount})
	}
	r.expect(volume, "SELECT * FROM volume WHERE window_start <= $1", through)
	r.expectHealthy()
}

// The consumer blocks the cards of the snapshot and of a later case, and each of them once.
func TestSystemFraudConsumer(t *testing.T) {
	r := startConsumerExample(t, "fraud")
	missing := map[any]bool{"stolen": true}
	for _, cases := range fraudCases(uniquePayments(r.run, r.end.Add(-6*time.Second))) {
		for _, c := range cases {
			missing[c[1]] = true
		}
	}
	readLine := r.consume()
	blocked := map[string]bool{}
	for len(missing) > 0 {
		line := readLine()
		card, _, _ := strings.Cut(strings.TrimPrefix(line, "blocked "), ":")
		if !strings.HasPrefix(line, "blocked ") || blocked[card] {
			t.Fatalf("the consumer printed %q, and has not blocked %v", line, missing)
		}
		if blocked[card] = true; len(blocked) == 1 {
			r.query(`INSERT INTO payments (id, card, amount, at) SELECT -i, 'stolen', amount, $1::timestamptz + i * INTERVAL '1 millisecond'
				FROM unnest(ARRAY[1, 2, 1, 900]) WITH ORDINALITY AS p (amount, i)`, r.end)
			// Payments of other cards advance the watermark of every partition, but never beyond their arrival time.
			process.Eventually(t, func() error {
				r.query("INSERT INTO payments (id, card, amount, at) SELECT -i, 'other-' || i, 20, now() FROM generate_series(10, 99) i")
				if rows, _ := r.query("SELECT rule FROM fraud_cases WHERE card = 'stolen'"); len(rows) == 0 {
					return errors.New("the stolen card has no case")
				}
				return nil
			})
		}
		delete(missing, card)
	}
	r.expect([]row{{"card testing"}}, "SELECT rule FROM blocked_cards WHERE card = 'stolen'")
}
