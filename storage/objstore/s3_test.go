package objstore

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

// openMock opens the archive s3://lake/DIRECTORY on a server that lists some keys, and answers all other requests with respond.
func openMock(t *testing.T, directory string, keys []string, respond http.HandlerFunc) Store {
	t.Helper()
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("list-type") {
			respond(w, r)
			return
		}
		fmt.Fprint(w, "<ListBucketResult>")
		for _, key := range keys {
			if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}))
	t.Cleanup(server.Close)
	s, err := Open("s3://lake/" + directory + "?region=us-east-1&endpoint=" + server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Encrypted lists the root before it creates a data key. If it saw no files there, it would replace a lost key.
func TestBucketListsItsRoot(t *testing.T) {
	keys := []string{"prod/files/a.enc", "production/b"}
	for directory, want := range map[string][]string{"prod": {"files/a.enc"}, "": keys} {
		var got []string
		err := openMock(t, directory, keys, http.NotFound).List(t.Context(), "", func(e Entry) error {
			got = append(got, e.Name)
			return nil
		})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("the archive in %q has %q, %v; want %q", directory, got, err, want)
		}
	}
}

// refuse answers with an error of S3.
func refuse(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	}
}

func TestArchiveErrors(t *testing.T) {
	oneByte := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.WriteHeader(http.StatusPartialContent)
		fmt.Fprint(w, "x")
	}
	for _, c := range []struct {
		name    string
		respond http.HandlerFunc
		want    error
	}{
		{"none", refuse(404, "NoSuchKey"), ErrMissing},
		{"none", refuse(403, "AccessDenied"), ErrMissing},
		{"file", refuse(403, "InvalidObjectState"), ErrCold},
		{"file", refuse(416, "InvalidRange"), ErrShort},
		{"file", oneByte, ErrShort},
	} {
		s := openMock(t, "prod", []string{"prod/file"}, c.respond)
		if err := s.ReadAt(t.Context(), c.name, make([]byte, 2), 0); !errors.Is(err, c.want) {
			t.Errorf("reading %s: got %v, want %v", c.name, err, c.want)
		}
	}
	for _, status := range []int{http.StatusPreconditionFailed, http.StatusConflict} {
		s := openMock(t, "prod", nil, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/lake/prod/file" && r.Header.Get("If-None-Match") == "*" && r.Header.Get("Content-Md5") != "" {
				refuse(status, "Refused")(w, r)
			}
		})
		if err := s.Create(t.Context(), "file", []byte("x")); !errors.Is(err, ErrExists) {
			t.Errorf("creating a file with status %d: %v", status, err)
		}
	}
}
