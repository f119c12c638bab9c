package s3test

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// Spark is a local Spark session with an Iceberg catalog named lake.
type Spark struct {
	*Reader
	t testing.TB
}

// StartSpark starts a session with additional NAME=value settings. It stops when the test ends.
func StartSpark(t testing.TB, settings ...string) *Spark {
	t.Helper()
	programs := systems.Install(t, "spark")
	settings = append(settings, "spark.driver.extraClassPath="+programs["SPARK_CLASSPATH"])
	return &Spark{startScript(t, []string{"env", "JAVA_HOME=" + programs["JAVA_HOME"], programs["SPARK_PYTHON"]}, "spark/sql.py", settings...), t}
}

// Await repeats a statement until its rows print as want.
func (s *Spark) Await(sql, want string) {
	s.t.Helper()
	s.Read(Request{Query: "SELECT 1"}) // waits for the session, whose start must not count against the timeout
	process.Eventually(s.t, func() error {
		rows, err := s.Read(Request{Query: sql})
		if got := fmt.Sprint(rows); err != nil || got != want {
			return fmt.Errorf("%s returns %s and error %v, want %s", sql, got, err, want)
		}
		return nil
	})
}
