package backup_test

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

func TestCatalogAboveTheMessageLimit(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	n, archive := process.Start(t, "--partitions", "1"), t.TempDir()
	for i := range 18 {
		n.SQL("CREATE VIEW v%d AS SELECT '%s' AS text", i, strings.Repeat("x", 960<<10))
	}
	take(t, n, archive)
	again, _ := restored(t, archive)
	for _, n := range again.Grow(2) { // the second node receives the catalog from the first
		n.Await("SELECT length(text) FROM v17", "[[983040]]")
	}
}
