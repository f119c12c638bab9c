package console

import "encoding/json"

// charted is the data of a page with charts. uPlot draws them, and the page also shows them as tables.
type charted interface{ Charts() []Chart }

// Chart is one or more metrics over time. A value is nil where there was no sample.
type Chart struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	// Unit is how values are written: count, rate, bytes, byterate, seconds or percent.
	Unit  string       `json:"unit"`
	Names []string     `json:"names"` // of the lines
	At    []int64      `json:"at"`    // seconds since the Unix epoch, ascending
	Lines [][]*float64 `json:"lines"` // for each name a value at each time
}

func chartsOf(data any) []Chart {
	if c, ok := data.(charted); ok {
		return c.Charts()
	}
	return nil
}

// chartJSON encodes a chart for the attribute from which the script draws it.
func chartJSON(c Chart) (string, error) {
	text, err := json.Marshal(c)
	return string(text), err
}
