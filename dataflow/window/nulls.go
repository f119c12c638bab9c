package window

import "github.com/millrace/millrace/record"

// filledPlaces is the places of a partition whose value isn't NULL. Functions that pass over the others read whole partitions.
type filledPlaces struct {
	places []int32
	before []int32 // place -> how many filled ones are before it; one more at the end
}

func (f *filledPlaces) find(p *placedRows, values *record.Column) {
	f.places, f.before = f.places[:0], append(f.before[:0], 0)
	for i, row := range p.place {
		if !values.Null(int(row)) {
			f.places = append(f.places, int32(i))
		}
		f.before = append(f.before, int32(len(f.places)))
	}
}

// setNumber uses a row's number in place of the function's constant.
func (f *windowFunc) setNumber(c *record.Column, row int) {
	if f.null = c.Null(row); !f.null {
		f.number = c.Ints[row]
	}
}

// filledValue is value with IGNORE NULLS.
func (f *windowFunc) filledValue(p *placedRows, i int, out *record.Column, weight int64) {
	n := int64(len(f.filled.places))
	at, number := int64(-1), max(min(f.number, n+1), -n-1) // what is further away is outside all the same
	switch f.plan.Name {
	case "lag", "lead":
		if f.null {
			break
		}
		if f.plan.Name == "lag" {
			number = -number
		}
		switch { // the row itself is the 0th, even if its value is NULL
		case number == 0:
			out.AppendFrom(&p.data.Cols[f.plan.Args[0]], int(p.place[i]))
			return
		case number < 0:
			at = int64(f.filled.before[i]) + number
		default:
			at = int64(f.filled.before[i+1]) + number - 1
		}
		if (at < 0 || at >= n) && len(f.plan.Args) > 1 {
			out.AppendFrom(&p.data.Cols[f.plan.Args[1]], int(p.place[i]))
			return
		}
	default:
		start, end := f.frame(p, i)
		lo, hi := int64(f.filled.before[start]), int64(f.filled.before[max(start, end)])
		switch {
		case f.plan.Name == "nth_value" && f.null, lo == hi:
		case f.plan.Name == "nth_value" && f.number <= 0:
			f.errs.Fail(errNthValue, max(weight, 0))
		case f.plan.Name == "last_value":
			at = hi - 1
		case lo+number-1 < hi:
			at = lo + number - 1
		}
	}
	if at < 0 || at >= n {
		out.AppendNull()
		return
	}
	out.AppendFrom(&p.data.Cols[f.plan.Args[0]], int(p.place[f.filled.places[at]]))
}
