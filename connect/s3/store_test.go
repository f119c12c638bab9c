package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// A connector classifies the server's answers differently from an archive.
func TestReadErrors(t *testing.T) {
	for _, c := range []struct {
		status int
		code   string
		name   string
		kind   fault.Kind
		text   string
	}{
		{403, "AccessDenied", "none", fault.KindOf(objstore.ErrMissing), objstore.ErrMissing.Error()},
		{403, "AccessDenied", "file", fault.Invalid, "s3a://lake/file: access is denied"},
		{403, "InvalidAccessKeyId", "file", fault.Unavailable, "no longer accepts the keys"},
		{409, "OperationAborted", "file", fault.Unavailable, "s3a://lake/file"},
		{206, "", "file", fault.Unavailable, "s3a://lake/file: unexpected EOF"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("list-type") {
				fmt.Fprint(w, "<ListBucketResult><Contents><Key>file</Key></Contents></ListBucketResult>")
				return
			}
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.WriteHeader(c.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", c.code)
		}))
		t.Cleanup(server.Close)
		o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": server.URL})
		if err != nil {
			t.Fatal(err)
		}
		s, _, err := open(t.Context(), o, "s3a://lake")
		if err != nil {
			t.Fatal(err)
		}
		if err := s.ReadAt(t.Context(), c.name, make([]byte, 1000), 0); fault.KindOf(err) != c.kind || !strings.Contains(fmt.Sprint(err), c.text) {
			t.Errorf("%d %s for %s: %v", c.status, c.code, c.name, err)
		}
		s.Close()
	}
}
