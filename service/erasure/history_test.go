package erasure

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

func TestErasable(t *testing.T) {
	// v: a version, t: a tombstone, r: a changelog's retraction, d: its deletion. Capitals satisfy the condition, and x marks what is erased.
	for history, want := range map[string]string{
		"vVt": "xxx", "Vvt": "xxx", "vVv": ".x.", "vV": "..", "vtVtv": "xxxx.", "Vtvt": "xx..",
		"vT": "..", "vTv": "...", "T": "x", "Tv": "x.", "VtT": "xxx",
		"VRv": "xx.", "Vrv": "xx.", "vrVRv": "..xx.", "vrVD": "xxxx", "Rv": "x.", "vRv": "...",
	} {
		var versions []version
		for i, c := range strings.ToLower(history) {
			versions = append(versions, version{position{offset: ids.Offset(i)}, int64(i), c == 't' || c == 'd', c == 'r' || c == 'd', history[i] < 'a'})
		}
		slices.Reverse(versions)
		erased, all := erasable(versions)
		got := bytes.Repeat([]byte("."), len(history))
		for _, at := range erased {
			got[at.offset] = 'x'
		}
		if string(got) != want || all == strings.Contains(want, ".") {
			t.Errorf("%s: got %s and %v, want %s", history, got, all, want)
		}
	}
}
