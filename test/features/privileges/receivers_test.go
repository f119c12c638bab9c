package privileges

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestRejectedAlertIsReportedAndDeliveredLater(t *testing.T) {
	c, _, _ := office(t)
	var delivered atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer right" {
			w.WriteHeader(http.StatusUnauthorized)
		} else if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "/home is busy") {
			delivered.Store(true)
		}
	}))
	defer server.Close()
	// Alertmanager's notifications are not grouped, so the test does not wait for that. The lane's tests cover the other types.
	const receiver = "CREATE OR REPLACE RECEIVER ops WITH (type = 'alertmanager', url = '%s', token = '%s')"
	c.admin.do(receiver, server.URL, "wrong")
	c.admin.do("CREATE ALERT busy WITH (summary = '{page} is busy') AS SELECT * FROM traffic")
	c.admin.do("INSERT INTO clicks VALUES ('/home', 1)")
	c.admin.awaits("SHOW PROBLEMS", "receiver_failed|ops|critical|receiver ops did not accept notifications of busy: HTTP 401", true)
	c.admin.awaits("SHOW RECEIVERS", "HTTP 401", true)
	c.admin.do(receiver, server.URL, "right")
	process.Eventually(t, func() error {
		if !delivered.Load() {
			return errors.New("the repaired receiver has not got the firing alert")
		}
		return nil
	})
	c.admin.awaits("SHOW PROBLEMS", "receiver_failed", false)
}
