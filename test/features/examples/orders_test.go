package examples

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

type sale struct {
	ID       int
	Order    int `json:"order_id"`
	Customer string
	Amount   float64
	At       time.Time
}

func unpaidOrders(r *run, now time.Time) (unpaid []row) {
	payments := decode[sale](r, "payments")
	for _, o := range decode[sale](r, "orders") {
		if now.Sub(o.At) >= 30*time.Second && !slices.ContainsFunc(payments, func(p sale) bool { return p.Order == o.ID }) {
			unpaid = append(unpaid, row{o.ID, o.Customer})
		}
	}
	return unpaid
}

func TestOrders(t *testing.T) {
	t.Parallel()
	r := start(t, "orders", "1s")
	r.expectAt(func(now time.Time) []row { return unpaidOrders(r, now) }, "SELECT id, customer FROM unpaid")
	customers := groupBy(decode[sale](r, "payments"), func(p sale) string { return p.Customer })
	jobs, _ := r.query("RECEIVE 1000 FROM rewards")
	for customer, payments := range customers {
		got := filter(jobs, func(job row) bool { return job[1] == customer })
		if customer != "" && (len(got) != 1 || got[0][0] != float64(payments[0].Order)) {
			t.Errorf("%s has the jobs %v, want only order %d", customer, got, payments[0].Order)
		}
	}
	r.expectHealthy()
}

func TestSystemOrdersConsumer(t *testing.T) {
	r := startConsumerExample(t, "orders")
	r.expectAt(func(now time.Time) []row { return unpaidOrders(r.run, now) }, "SELECT id, customer FROM unpaid")
	t.Log(r.consume()())
	r.consume()
	var points, dead []row
	for customer, payments := range groupBy(decode[sale](r.run, "payments"), func(p sale) string { return p.Customer }) {
		sum := 0
		for _, p := range payments {
			if sum += int(p.Amount); customer == "" {
				dead = append(dead, row{fmt.Sprint(p.Order), 1})
			}
		}
		if customer != "" {
			points = append(points, row{customer, sum})
		}
	}
	r.expect(points, "SELECT * FROM points")
	r.expect(dead, readmeStatement(t, "orders"))
	r.expectAt(func(now time.Time) []row { return unpaidOrders(r.run, now) }, "SELECT * FROM reminded")
}
