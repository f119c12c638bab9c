package verify

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// report returns the counts of a VERIFY VIEW that are not 0, such as "rows=2 unchecked=1", and all of its columns.
func report(t *testing.T, n *process.Node, view string) (string, map[string]string) {
	t.Helper()
	row := n.Show("VERIFY VIEW " + view)[0]
	var counts []string
	for _, column := range []string{"rows", "missing", "extra", "different", "unchecked"} {
		if row[column] != "0" {
			counts = append(counts, column+"="+row[column])
		}
	}
	return strings.Join(counts, " "), row
}

// awaitReport repeats VERIFY VIEW until it has some counts, and an unchecked_reason that contains a text. No report on the way may have
// a difference, unless the wanted one does.
func awaitReport(t *testing.T, n *process.Node, view, want, reason string) (row map[string]string) {
	t.Helper()
	differs := func(counts string) bool {
		return strings.Contains(counts, "missing") || strings.Contains(counts, "extra") || strings.Contains(counts, "different")
	}
	process.Eventually(t, func() error {
		var got string
		if got, row = report(t, n, view); differs(got) && !differs(want) {
			t.Fatalf("VERIFY VIEW %s reports a correct view: %v", view, row)
		}
		if got != want || !strings.Contains(row["unchecked_reason"], reason) {
			return fmt.Errorf("VERIFY VIEW %s returns %v, want %s and the reason %q", view, row, want, reason)
		}
		return nil
	})
	return row
}
