package hdfs

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect/files/storetest"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemStore(t *testing.T) {
	systems.RequireAll(t)
	storetest.Run(t, Connector(), open, map[string]string{"url": systems.Shared(t, "hdfs").Get("HDFS_URL"), "path": "/test"})
}

// TestSystemIceberg writes a table that Spark reads through a Hadoop catalog, across a restart and a deletion of its directory.
func TestSystemIceberg(t *testing.T) {
	systems.RequireAll(t)
	url := systems.Shared(t, "hdfs").Get("HDFS_URL")
	spark := s3test.StartSpark(t, "spark.sql.catalog.lake.type=hadoop", "spark.sql.catalog.lake.warehouse="+url+"/lake")
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY, v TEXT)")
	n.SQL("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
	n.SQL("CREATE SINK s FROM t WITH (connector = 'hdfs', url = '%s', path = '/lake/shop/t', format = 'iceberg', size = '1B', keep_snapshots = 2)", url)
	spark.Await("SELECT * FROM lake.shop.t ORDER BY id", "[[1 a] [2 b]]")
	n.SQL("UPDATE t SET v = 'c' WHERE id = 1")
	n.Restart()
	n.SQL("DELETE FROM t WHERE id = 2")
	spark.Await("SELECT * FROM lake.shop.t ORDER BY id", "[[1 c]]")
	spark.Await("DROP TABLE lake.shop.t", "[]")
	spark.Await("SELECT * FROM lake.shop.t ORDER BY id", "[[1 c]]")
}

func TestSystemRejectedDirectories(t *testing.T) {
	systems.RequireAll(t)
	server := systems.Shared(t, "hdfs")
	for _, operation := range []string{"/coded/plain?op=MKDIRS", "/coded?op=SETECPOLICY&ecpolicy=RS-6-3-1024k", "/coded/plain?op=SETECPOLICY&ecpolicy=replication"} {
		if out, err := exec.Command("curl", "-fsS", "-X", "PUT", server.Get("HDFS_WEB_URL")+operation).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", operation, err, out)
		}
	}
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE STREAM events (id BIGINT)")
	n.SQL("CREATE CONNECTION hadoop WITH (type = 'hdfs', url = '%s')", server.Get("HDFS_URL"))
	for path, problem := range map[string]string{"/coded/new": "erasure coding", "hdfs://127.0.0.1:1/out": "not on the connection's NameNode"} {
		for _, create := range []string{"CREATE SINK s FROM events WITH (", "CREATE SINK s FROM events WITH (format = 'iceberg', ", "CREATE STREAM s (id BIGINT) WITH ("} {
			if _, err := n.Try(create + "connection = hadoop, path = '" + path + "')"); err == nil || !strings.Contains(err.Error(), problem) {
				t.Errorf("%s%s: %v", create, path, err)
			}
		}
	}
	n.SQL("CREATE SINK s FROM events WITH (connection = hadoop, path = '/coded/plain/new')")
	backups, err := OpenArchive(server.Get("HDFS_URL") + "/coded/backups")
	if err != nil {
		t.Fatal(err)
	}
	defer backups.(*archive).Close()
	if err := backups.Put(t.Context(), "file", []byte("x")); err == nil || !strings.Contains(err.Error(), "erasure coding") {
		t.Errorf("writing to an archive: %v", err)
	}
}

// TestTimedConn: a server that takes a connection and says nothing isn't waited for any longer than a time.
func TestTimedConn(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	timed := timedConn{c, time.Millisecond}
	if _, err := timed.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("reading: %v", err)
	}
	for err = nil; err == nil; { // until nothing more fits between the two
		_, err = timed.Write(make([]byte, 1<<20))
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("writing: %v", err)
	}
}

func TestSystemUnreadableDirectories(t *testing.T) {
	systems.RequireAll(t)
	server := systems.Start(t, "hdfs", "PERMISSIONS=true")
	owner, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	n := process.Start(t, "--partitions", "2")
	for i, name := range []string{"visible", ".staging", "_temporary/0"} {
		for _, operation := range []string{path.Dir(name) + "?permission=755", name + "?permission=700"} {
			url := fmt.Sprintf("%s/in%d/%s&op=MKDIRS&user.name=%s", server.Get("HDFS_WEB_URL"), i, operation, owner.Username)
			if out, err := exec.Command("curl", "-fsS", "-X", "PUT", url).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		_, err := n.Try(fmt.Sprintf("CREATE STREAM s%d (id BIGINT) WITH (connector = 'hdfs', url = '%s', user = 'reader', path = '/in%[1]d')", i, server.Get("HDFS_URL")))
		if (err != nil) != (name == "visible") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
