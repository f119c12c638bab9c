package scenario

import (
	"encoding/xml"
	"fmt"
	"strings"
	"time"
)

// Result is the outcome of one script.
type Result struct {
	Path     string
	Took     time.Duration
	Failures string // see Script.Failures
	Err      error  // the script could not be run
}

type junitSuite struct {
	XMLName  xml.Name    `xml:"testsuite"`
	Name     string      `xml:"name,attr"`
	Tests    int         `xml:"tests,attr"`
	Failures int         `xml:"failures,attr"`
	Errors   int         `xml:"errors,attr"`
	Time     string      `xml:"time,attr"`
	Cases    []junitCase `xml:"testcase"`
}

type junitCase struct {
	Name    string        `xml:"name,attr"`
	Class   string        `xml:"classname,attr"`
	Time    string        `xml:"time,attr"`
	Failure *junitProblem `xml:"failure"`
	Error   *junitProblem `xml:"error"`
}

type junitProblem struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// JUnit returns results as JUnit XML.
func JUnit(project string, results []Result) ([]byte, error) {
	seconds := func(d time.Duration) string { return fmt.Sprintf("%.3f", d.Seconds()) }
	suite, total := junitSuite{Name: project, Tests: len(results)}, time.Duration(0)
	for _, r := range results {
		c := junitCase{Name: r.Path, Class: project, Time: seconds(r.Took)}
		if first, _, _ := strings.Cut(r.Failures, "\n"); r.Err != nil {
			c.Error, suite.Errors = &junitProblem{Message: r.Err.Error()}, suite.Errors+1
		} else if first != "" {
			c.Failure, suite.Failures = &junitProblem{first, r.Failures}, suite.Failures+1
		}
		suite.Cases, total = append(suite.Cases, c), total+r.Took
	}
	suite.Time = seconds(total)
	body, err := xml.MarshalIndent(suite, "  ", "  ")
	return fmt.Appendf(nil, "%s<testsuites>\n%s\n</testsuites>\n", xml.Header, body), err
}
