// Package orders generates the orders and payments of a fictional shop.
package orders

import (
	"time"

	"github.com/millrace/millrace/examples/internal/sim"
)

var customers = []string{"ada", "ben", "chloe", "dev", "elif", "femi", "greta", "hiro"}

// New returns a generator of about 2 orders per second. Most are paid within 40 seconds, and a few payments lack their customer.
func New(w *sim.World) sim.Generator {
	lastID := 0
	return func() {
		for range w.Events(2) {
			lastID++
			id, customer, amount := lastID, sim.Pick(w, customers), sim.Round(w.Between(5, 200), 2)
			w.Send("orders", sim.Row{"id": id, "customer": customer, "amount": amount, "at": w.Now})
			if w.Chance(0.1) {
				continue
			}
			w.After(time.Duration(1+w.IntN(40))*time.Second, func() {
				payment := sim.Row{"order_id": id, "customer": customer, "amount": amount, "at": w.Now}
				if id%40 == 0 {
					delete(payment, "customer")
				}
				w.Send("payments", payment)
			})
		}
	}
}
