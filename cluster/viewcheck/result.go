package viewcheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/ids"
)

// Result is the outcome of a verification. In a view with a key, a row with wrong values is Different. In other views it is both Missing and Extra.
type Result struct {
	Tick ids.Tick // 0 if the view could not be read
	Rows int64    // of the query's result that were compared, including the Missing and Different ones

	Missing   Difference // rows that only the query has
	Extra     Difference // rows that only the view has
	Different Difference

	Unchecked []Unchecked
	// Repair is the statement that computes the differing rows again, or "" if there are none. It may contain their keys; see RepairAll.
	Repair string
}

// Difference counts the rows that differ in one way.
type Difference struct {
	Count int64
	Keys  []string // the first maxExamples in text order; a whole row if the view has no key
}

// Unchecked counts the rows that could be neither confirmed nor refuted for one reason, which contains no values of rows.
type Unchecked struct {
	Rows   int64
	Reason string
}

// A Difference keeps maxExamples keys, each cut to maxExampleBytes.
const (
	maxExamples     = 10
	maxExampleBytes = 200
)

// Differs reports whether the view is wrong.
func (r *Result) Differs() bool { return r.Missing.Count+r.Extra.Count+r.Different.Count > 0 }

// UncheckedRows returns the number of rows that were not checked.
func (r *Result) UncheckedRows() (n int64) {
	for _, u := range r.Unchecked {
		n += u.Rows
	}
	return n
}

// UncheckedReasons describes Unchecked in one line.
func (r *Result) UncheckedReasons() string {
	var parts []string
	for _, u := range r.Unchecked {
		if len(r.Unchecked) == 1 {
			return u.Reason
		}
		parts = append(parts, fmt.Sprintf("%s (%d)", u.Reason, u.Rows))
	}
	return strings.Join(parts, "; ")
}

func (r *Result) addUnchecked(reason string, rows int64) {
	if rows == 0 {
		return
	}
	at, found := slices.BinarySearchFunc(r.Unchecked, reason, func(u Unchecked, reason string) int { return strings.Compare(u.Reason, reason) })
	if !found {
		r.Unchecked = slices.Insert(r.Unchecked, at, Unchecked{Reason: reason})
	}
	r.Unchecked[at].Rows += rows
}

func (d *Difference) add(key string, rows int64) {
	if rows == 0 {
		return
	}
	d.Count += rows
	if len(key) > maxExampleBytes {
		key = strings.ToValidUTF8(key[:maxExampleBytes], "") + "..."
	}
	if at, _ := slices.BinarySearch(d.Keys, key); at < maxExamples {
		d.Keys = slices.Insert(d.Keys, at, key)
		d.Keys = d.Keys[:min(len(d.Keys), maxExamples)]
	}
}
