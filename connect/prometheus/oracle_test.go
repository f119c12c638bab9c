package prometheus

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemOracle(t *testing.T) {
	server := systems.Start(t, "prometheus")
	address := server.Get("PROMETHEUS_URL")
	p := proxy.Start(t, strings.TrimPrefix(address, "http://"))
	sinkcheck.Oracle{
		Options: func(table *sinkcheck.Table) string {
			return fmt.Sprintf("connector = 'prometheus', url = 'http://%s', metric = '%s'", p.Addr, table.Name)
		},
		// The current samples with the same labels are a row.
		Read: func(table *sinkcheck.Table) (rows []map[string]any, err error) {
			later := fmt.Sprint(time.Now().Add(time.Minute).Unix()) // ticks are ahead of the clock after a restart
			response, err := http.PostForm(address+"/api/v1/query", url.Values{"query": {`{__name__=~"` + table.Name + `_.+"}`}, "time": {later}})
			if err != nil {
				return nil, err
			}
			defer response.Body.Close()
			var found struct {
				Data struct {
					Result []struct {
						Metric map[string]string
						Value  [2]any
					}
				}
			}
			err = json.NewDecoder(response.Body).Decode(&found)
			byKey := map[[2]string]map[string]any{}
			for _, sample := range found.Data.Result {
				key := [2]string{sample.Metric["k0"], sample.Metric["k1"]}
				if byKey[key] == nil {
					byKey[key] = map[string]any{"k0": key[0], "k1": key[1]}
					rows = append(rows, byKey[key])
				}
				byKey[key][strings.TrimPrefix(sample.Metric["__name__"], table.Name+"_")] = sample.Value[1]
			}
			return rows, err
		},
		Types: []string{"double precision", "boolean", "numeric"}, Keys: [][]string{{"text", "text"}}, Rounding: map[string]string{"numeric": "%s::double precision"},
		Proxy: p, Restart: server.Restart,
	}.Run(t)
}
