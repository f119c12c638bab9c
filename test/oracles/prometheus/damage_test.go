package prometheus

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// damageValueFiles flips bits throughout the value files of a stopped node.
func damageValueFiles(t *testing.T, n *process.Node) {
	names, _ := filepath.Glob(filepath.Join(n.Dir, "log", "*.values"))
	for _, name := range names {
		data, err := os.ReadFile(name)
		must(t, err)
		for at := 5000; at < len(data); at += 20000 {
			data[at] ^= 1
		}
		must(t, os.WriteFile(name, data, 0o600))
	}
}

func TestDamagedSeriesFile(t *testing.T) {
	t.Parallel()
	const series, scrapes = 3000, 50
	n := process.Start(t, "--partitions", "1")
	newFleet(series).load(t, 0, scrapes, api(n.HTTP))
	awaitSealed(t, n, series*scrapes)
	if n.MustCommand("cluster", "scrub"); strings.Contains(n.Log(), "damaged") {
		t.Fatal("the scrub reports intact files")
	}
	n.Stop()
	damageValueFiles(t, n)
	n.Restart()
	const inSQL, inPromQL = "SELECT count(value) FROM metrics WHERE labels IS NOT NULL AND value + 1 > value - 1", `sum(count_over_time(cpu_3_seconds_total[1h]))`
	if got := rows(n.URL(), inSQL); !strings.Contains(got, "are damaged on node n1") {
		t.Fatal(got)
	}
	var result struct {
		Lost []struct {
			First int `json:"first_offset"`
			Last  int `json:"last_offset"`
		}
	}
	out, _ := n.MustCommand("cluster", "salvage", "--unsafe", "--json")
	must(t, json.Unmarshal([]byte(out), &result))
	newFleet(series).load(t, scrapes, scrapes+1, api(n.HTTP))
	left := series * (scrapes + 1)
	for _, l := range result.Lost {
		left -= l.Last - l.First + 1
	}
	awaitRows(t, n, inSQL, fmt.Sprint(left))
	check(t, "PromQL", api(n.HTTP).query(inPromQL, "time", strconv.Itoa(epoch+3000)), rows(n.URL(), "SELECT count(*) FROM metrics WHERE name = 'cpu_3_seconds_total'"))
}
