package s3

import (
	"testing"

	"github.com/millrace/millrace/connect/files/storetest"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemStore runs with keys that are limited to a prefix.
func TestSystemStore(t *testing.T) {
	b := s3test.NewBucket(t, systems.Shared(t, "s3"))
	keys := b.KeysFor("test")
	storetest.Run(t, Connector(), open, map[string]string{
		"url": b.URL, "access_key": keys.AccessKeyID, "secret_key": keys.SecretAccessKey, "session_token": keys.SessionToken, "path": "s3://" + b.Name + "/test",
	})
}
