package influxdb

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemOracle(t *testing.T) {
	server := systems.Start(t, "influxdb")
	address := server.Get("INFLUXDB_URL")
	p := proxy.Start(t, strings.TrimPrefix(address, "http://"))
	sinkcheck.Oracle{
		Options: func(table *sinkcheck.Table) string {
			return fmt.Sprintf("connector = 'influxdb', url = 'http://%s', database = 'test', measurement = '%s'", p.Addr, table.Name)
		},
		// The newest point of each series is the row.
		Read: func(table *sinkcheck.Table) (rows []map[string]any, err error) {
			response, err := http.PostForm(address+"/query", url.Values{"db": {"test"}, "q": {"SELECT * FROM " + table.Name + " GROUP BY *"}})
			if err != nil {
				return nil, err
			}
			defer response.Body.Close()
			var found struct {
				Results [1]struct {
					Series []struct {
						Tags    map[string]string
						Columns []string
						Values  [][]any
					}
				}
			}
			d := json.NewDecoder(response.Body)
			d.UseNumber()
			err = d.Decode(&found)
			for _, series := range found.Results[0].Series {
				row := map[string]any{}
				for name, value := range series.Tags {
					row[name] = value
				}
				for i, name := range series.Columns {
					row[name] = series.Values[len(series.Values)-1][i]
				}
				rows = append(rows, row)
			}
			return rows, err
		},
		Keys: [][]string{{"text", "text"}}, KeepsDeleted: true, Rounding: map[string]string{"numeric": "%s::double precision"}, Proxy: p, Restart: server.Restart,
	}.Run(t)
}
