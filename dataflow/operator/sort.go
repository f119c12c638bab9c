package operator

import "slices"

// sortStep is the number of comparisons between two reports of a long sort.
const sortStep = 1 << 10

// shortSort is the length up to which a sort takes less than a turn, and so is spared the cost of counting its comparisons.
const shortSort = 1 << 14

// Sort is slices.SortFunc for an operator. A long sort reports to the link's Env.Watch, so that it shares the processor and can be canceled. After an
// error, the order is undefined.
func Sort[T any](l *Link, s []T, compare func(a, b T) int) (err error) {
	if len(s) <= shortSort {
		slices.SortFunc(s, compare)
		return nil
	}
	count := 0
	slices.SortFunc(s, func(a, b T) int {
		if err != nil {
			return 0
		}
		if count++; count%sortStep == 0 {
			err = l.Reserve(0)
		}
		return compare(a, b)
	})
	return err
}
