package mongodb

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
)

// A request that the sink has abandoned reaches MongoDB after the next writer has deleted its row.
func TestSystemLateWrite(t *testing.T) {
	url, name, db := database(t)
	p := proxy.Start(t, strings.Trim(strings.TrimPrefix(url, "mongodb://"), "/"))
	s := scenario{process.Start(t), t, db}
	s.SQL("CREATE TABLE t (k text PRIMARY KEY, v bigint); INSERT INTO t VALUES ('kept', 1)")
	s.SQL("CREATE SINK s FROM t WITH (connector = 'mongodb', url = 'mongodb://%s/%s', collection = 't', commit = '100ms')", p.Addr, name)
	s.expect("t", "kept=1")
	await := func(want string) {
		t.Helper()
		process.Eventually(t, func() error {
			rows, err := documents(t, db.Collection("t"))
			var got []string
			for _, row := range rows {
				got = append(got, fmt.Sprint(row["_id"], "=", row["v"]))
			}
			if err == nil && strings.Join(got, " ") != want {
				err = fmt.Errorf("the collection has %q, want %q", got, want)
			}
			return err
		})
	}

	release := p.Hold(func(request []byte) bool { // with a time limit, so that the server cannot stall it beyond lateWriteWindow
		return bytes.Contains(request, []byte("deleted")) && bytes.Contains(request, []byte("maxTimeMS"))
	})
	defer release()
	s.SQL("INSERT INTO t VALUES ('deleted', 1), ('reinserted', 1)")
	process.Eventually(t, func() error {
		if p.Held() == 0 {
			return errors.New("the sink has not sent the rows")
		}
		return nil
	})
	s.Restart()
	s.expect("t", "deleted=1 kept=1 reinserted=1")
	s.SQL("DELETE FROM t WHERE k <> 'kept'")
	s.expect("t", "kept=1")
	s.SQL("INSERT INTO t VALUES ('reinserted', 2)")
	s.expect("t", "kept=1 reinserted=2")

	// The next writer must not repair the collection merely by repeating the commit.
	now := s.SQL("SELECT current_tick()")[0][0]
	process.Eventually(t, func() error {
		if len(s.SQL("SELECT 1 FROM _sinks WHERE tick >= %s", now)) == 0 {
			return errors.New("the sink has not stored its position")
		}
		return nil
	})
	s.SQL("ALTER SINK s PAUSE")
	s.Restart()
	release()
	await("deleted=1 kept=1 reinserted=2")
	s.SQL("ALTER SINK s RESUME")
	await("kept=1 reinserted=2")

	s.SQL("DROP SINK s")
	process.Eventually(t, func() error {
		n, err := db.Collection(owners).CountDocuments(t.Context(), bson.D{})
		if n > 0 {
			return fmt.Errorf("the dropped sink has left %d documents", n)
		}
		return err
	})
}
