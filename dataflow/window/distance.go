package window

import (
	"math"
	"strconv"

	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/record"
)

// beyondDistance is beyondBound for a plan.FrameBound.Distance. sign is -1 for a descending order, and else 1.
//
// As in PostgreSQL, all numbers lie on a bound that is an infinite distance from the opposite infinity, and NaN is near only to itself.
func beyondDistance(c *record.Column, row int, distance string, sign int) func(c *record.Column, r int) int {
	if c.Type == record.Double {
		offset, _ := strconv.ParseFloat(distance, 64) // checkFrame has parsed it
		limit := c.Floats[row] + float64(sign)*offset
		undefined := math.IsNaN(limit) && !math.IsNaN(c.Floats[row])
		return func(c *record.Column, r int) int {
			if undefined {
				return nullOrder(math.IsNaN(c.Floats[r]), sign, 0)
			}
			return sign * record.CompareDouble(c.Floats[r], limit)
		}
	}
	limit, err := number.AddNumeric(nil, c.At(row), []byte(distance), sign < 0)
	if err != nil { // the sum has too many digits
		limit = number.AppendInfinity(nil, distance[0] == '-' != (sign < 0))
	}
	undefined := number.IsNaN(limit) && !number.IsNaN(c.At(row))
	return func(c *record.Column, r int) int {
		if undefined {
			return nullOrder(number.IsNaN(c.At(r)), sign, 0)
		}
		return sign * record.CompareNumeric(c.At(r), limit)
	}
}
