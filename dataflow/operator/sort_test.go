package operator

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestLongSortCanBeCanceled(t *testing.T) {
	values := rand.New(rand.NewPCG(1, 1)).Perm(100_000)
	canceled, comparisons := errors.New("canceled"), 0
	err := Sort(&Link{watch: func(int64) error { return canceled }}, values, func(a, b int) int { comparisons++; return cmp.Compare(a, b) })
	if !errors.Is(err, canceled) || comparisons > sortStep {
		t.Errorf("it ended with %v after %d comparisons", err, comparisons)
	}
	if err := Sort(&Link{}, values, cmp.Compare[int]); err != nil || !slices.IsSorted(values) {
		t.Errorf("the values are not sorted: %v", err)
	}
}
