package backup

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/storage/objstore"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemS3 uses a role whose policy is limited to the archive's prefix, and whose keys come from a container credentials endpoint.
func TestSystemS3(t *testing.T) {
	b := s3test.NewBucket(t, systems.Shared(t, "s3"))
	keys := b.KeysFor("prod")
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(map[string]any{"AccessKeyId": keys.AccessKeyID, "SecretAccessKey": keys.SecretAccessKey, "Token": keys.SessionToken, "Expiration": keys.Expiration})
	}))
	defer agent.Close()
	for _, setting := range append(s3test.Isolation(), "AWS_CONTAINER_CREDENTIALS_FULL_URI="+agent.URL) {
		name, value, _ := strings.Cut(setting, "=")
		t.Setenv(name, value)
	}
	open := func(directory, query string) Store {
		s, err := objstore.Open(fmt.Sprintf("s3://%s/%s?endpoint=%s%s", b.Name, directory, b.URL, query))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	if _, err := IDs(t.Context(), open("prod", "")); err == nil || !strings.Contains(err.Error(), "credentials=aws") {
		t.Errorf("without credentials=aws: %v", err)
	}
	if _, err := IDs(t.Context(), open("other", "&credentials=aws")); err == nil {
		t.Error("the policy allows another prefix")
	}
	testCreateOnce(t, open("prod/once", "&credentials=aws"))

	s := open("prod", "&credentials=aws")
	f := &fakeCluster{t: t, id: "one", first: 1, end: 5, epoch: 1, facts: entryRecord(t, 1)}
	if _, _, err := f.take(s); err != nil {
		t.Fatal(err)
	}
	for _, name := range b.List("prod/files/") {
		content, err := b.Get(name)
		if err != nil {
			t.Fatal(err)
		}
		content[len(content)/2] ^= 1
		b.Put(name, content)
	}
	f.end++
	r, notes, err := f.take(s)
	if err != nil || len(notes) != 2 {
		t.Fatalf("%q, %v", notes, err)
	}
	if pruned, err := Prune(t.Context(), s, time.Now(), false); err != nil || pruned.Files != 1 {
		t.Errorf("%+v, %v", pruned, err)
	}
	if err := restorable(t.Context(), s, r.Backup, f); err != nil {
		t.Error(err)
	}
}
