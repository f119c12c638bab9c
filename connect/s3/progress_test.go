package s3

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/millrace/millrace/connect"
)

// TestUploadReportsProgress checks that an upload counts as progress before the server answers.
func TestUploadReportsProgress(t *testing.T) {
	var activity connect.Activity
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		if steps, _ := activity.Take(); err != nil || steps < 2 {
			t.Errorf("the upload has reported %d steps: %v", steps, err)
		}
	}))
	defer server.Close()
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": server.URL})
	if err != nil {
		t.Fatal(err)
	}
	s, err := newStore(o, "s3", "lake")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Upload(activity.Context(t.Context()), "file", bytes.NewReader(make([]byte, 1<<20)), 1<<20); err != nil {
		t.Fatal(err)
	}
}
