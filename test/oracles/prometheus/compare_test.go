package prometheus

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
)

// sameData compares the data of two responses. Series may come in any order, and sums may therefore differ in their last digits.
func sameData(got, want json.RawMessage) error {
	var a, b any
	if err := cmp.Or(json.Unmarshal(got, &a), json.Unmarshal(want, &b)); err != nil {
		return err
	}
	return sameValue(a, b)
}

func sameValue(got, want any) error {
	switch b := want.(type) {
	case map[string]any:
		if a, _ := got.(map[string]any); len(a) == len(b) {
			for key := range b {
				if err := sameValue(a[key], b[key]); err != nil {
					return fmt.Errorf("%v %s: %w", b["metric"], key, err)
				}
			}
			return nil
		}
	case []any:
		if a, _ := got.([]any); len(a) == len(b) {
			a, b = inOrder(a), inOrder(b)
			for i := range b {
				if err := sameValue(a[i], b[i]); err != nil {
					return err
				}
			}
			return nil
		}
	case string:
		x, errX := strconv.ParseFloat(fmt.Sprint(got), 64)
		y, errY := strconv.ParseFloat(b, 64)
		if got == want || errX == nil && errY == nil && x != y && math.Abs(x-y) <= 1e-9*min(max(math.Abs(y), 1e-3), math.MaxFloat64) {
			return nil
		}
	default:
		if got == want {
			return nil
		}
	}
	return fmt.Errorf("\n got %.700s\nwant %.700s", fmt.Sprint(got), fmt.Sprint(want))
}

// inOrder sorts a list of series or label sets by their labels, and leaves any other list as it is.
func inOrder(list []any) []any {
	key := func(item any) string {
		object, _ := item.(map[string]any)
		if metric, ok := object["metric"]; ok {
			return fmt.Sprint(metric)
		}
		return fmt.Sprint(object)
	}
	slices.SortStableFunc(list, func(a, b any) int { return cmp.Compare(key(a), key(b)) })
	return list
}

// compare sends a request to two servers, and returns the size of the reference's data.
func compare(own, reference api, path string, params ...string) (int, error) {
	got, gotErr := own.get(path, params...)
	want, wantErr := reference.get(path, params...)
	if err := cmp.Or(wantErr, gotErr, sameData(got, want)); err != nil {
		return 0, fmt.Errorf("%s %q: %w", path, params, err)
	}
	return len(want), nil
}
