package examples

import (
	"math"
	"testing"
	"time"
)

type trade struct {
	Symbol          string
	Price, Bid, Ask float64 // a quote has the last two
	Shares          int
	At              time.Time
}

func TestStocks(t *testing.T) {
	t.Parallel()
	r := start(t, "stocks", "1s")
	bySymbol := func(x trade) string { return x.Symbol }
	trades, quotes := groupBy(decode[trade](r, "trades"), bySymbol), groupBy(decode[trade](r, "quotes"), bySymbol)
	through := r.end.Add(-15 * time.Second) // every symbol has traded since, so the watermark has passed it
	var candles, averages, ticker []row
	for _, listing := range decode[struct {
		Symbol string
		Close  float64 `json:"previous_close"`
	}](r, "listings") {
		list := trades[listing.Symbol]
		for window, in := range groupBy(list, func(x trade) time.Time { return x.At.Truncate(10 * time.Second) }) {
			high, low, volume := 0.0, math.Inf(1), 0
			for _, x := range in {
				high, low, volume = max(high, x.Price), min(low, x.Price), volume+x.Shares
			}
			candles = append(candles, row{listing.Symbol, window, in[0].Price, high, low, in[len(in)-1].Price, volume})
		}
		average := list[0].Price
		for _, x := range list {
			if average = 0.98*average + 0.02*x.Price; !x.At.After(through) {
				averages = append(averages, row{x.Symbol, x.At, average})
			}
		}
		last := list[len(list)-1].Price
		ticker = append(ticker, row{listing.Symbol, last, last/listing.Close - 1, true})
	}
	r.expect(candles, "SELECT * FROM candles")
	r.expect(averages, "SELECT * FROM averages WHERE at <= $1", through)
	r.expect(ticker, "SELECT symbol, price, change, average = (SELECT average FROM averages a WHERE a.symbol = t.symbol ORDER BY at DESC LIMIT 1) FROM ticker t")
	r.expectAt(func(now time.Time) (flow []row) {
		for symbol, list := range trades {
			bought, sold := orderFlow(filter(list, func(x trade) bool { return now.Sub(x.At) < 2*time.Minute }), quotes[symbol])
			flow = append(flow, row{symbol, bought, sold})
		}
		return flow
	}, "SELECT symbol, bought, sold FROM ticker")
	r.expectHealthy()
}

func orderFlow(trades, quotes []trade) (bought, sold int) {
	for _, x := range trades {
		for len(quotes) > 1 && !quotes[1].At.After(x.At) {
			quotes = quotes[1:]
		}
		switch cents := math.Round(100 * (2*x.Price - quotes[0].Bid - quotes[0].Ask)); {
		case cents > 0:
			bought += x.Shares
		case cents < 0:
			sold += x.Shares
		}
	}
	return bought, sold
}
