package hdfs

import (
	"strings"
	"testing"
)

func TestLocation(t *testing.T) {
	const one, two = "127.0.0.1:8020", "127.0.0.1:8020,127.0.0.2:8020"
	for _, c := range []struct {
		namenodes, path, cluster string
		rejected                 bool
	}{
		{one, "/out", one, false},
		{one, "hdfs:///out", one, false},
		{one, "hdfs://127.0.0.1/out", one, false},
		{one, "hdfs://localhost:8020/out/", one, false},
		{one, "hdfs://127.0.0.1:9020/out", one, true},
		{one, "hdfs://127.0.0.2:8020/out", one, true},
		{one, "s3://bucket/out", one, true},
		{two, "/out", "", false},
		{two, "hdfs://prod/out", "prod", false},
		{two, "hdfs://127.0.0.3/out", "", true},
	} {
		l := parseLocation(c.path, strings.Split(c.namenodes, ","), false)
		if err := l.check(t.Context()); (err != nil) != c.rejected || l.cluster() != c.cluster || err == nil && l.folder != "out" {
			t.Errorf("%+v: the cluster is %q and the directory %q: %v", c, l.cluster(), l.folder, err)
		}
	}
}
