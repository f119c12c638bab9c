package rowtest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/record"
)

var (
	seedFlag = flag.Uint64("seed", 0, "seed of the property tests; 0: each run of the fixed ones")
	runs     = flag.Int("runs", 150, "runs of each property test")
)

// Samples has sample values of each type, as text.
var Samples = map[record.Type][]string{
	record.BigInt:      {"1", "2", "3", "-7", "9223372036854775807", "-9223372036854775808", "0", "NULL"},
	record.Text:        {"", "a", "b", "abc", "é", "a longer text that takes more than sixteen bytes", "NULL"},
	record.Numeric:     {"1", "1.0", "1.00", "2.5", "-3.125", "NaN", "0", "0.0", "123456789012345678901234567890.5", "1000000", "NULL"},
	record.Double:      {"0", "-0", "1.5", "0.1", "0.2", "1e300", "-1e300", "1e-300", "5e-324", "NaN", "Infinity", "-Infinity", "NULL"},
	record.IntervalT:   {"1 day", "24 hours", "1 month", "30 days", "-1 mon 2 days", "00:00:00.5", "NULL"},
	record.Boolean:     {"true", "false", "NULL"},
	record.Bytea:       {`\x`, `\x00ff`, `\x61`, "NULL"},
	record.JSONB:       {`{"a": 1.0}`, `{"a": 1.00}`, `[1, 2]`, `"x"`, "NULL"},
	record.TimestampTZ: {"2024-01-01 00:00:10+00", "2024-01-01 00:00:59.999999+00", "2024-01-01 00:01:00+00", "2024-01-01 00:03:30+00", "1969-12-31 23:59:59+00"},
}

// EachSeed runs a property test once for each seed; see the flags -runs and -seed.
func EachSeed(t *testing.T, test func(t *testing.T, rng *rand.Rand)) {
	if *seedFlag != 0 {
		test(t, rand.New(rand.NewPCG(*seedFlag, 1)))
		return
	}
	for seed := range uint64(*runs) {
		ok := t.Run(fmt.Sprint("seed=", seed+1), func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed+1, 1))) })
		if !ok {
			t.Fatalf("to repeat it, run this in the package's directory: go test -run %s -seed %d", strings.Split(t.Name(), "/")[0], seed+1)
		}
	}
}

// AllSeeds reports whether EachSeed runs the whole series of seeds, and not only the one given by -seed.
func AllSeeds() bool { return *seedFlag == 0 }
