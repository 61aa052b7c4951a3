package lockcert

import (
	"encoding/xml"
	"fmt"
	"io"
	"strconv"
	"strings"
)

type junitSuites struct {
	XMLName xml.Name   `xml:"testsuites"`
	Suite   junitSuite `xml:"testsuite"`
}

type junitSuite struct {
	Name       string          `xml:"name,attr"`
	Tests      int             `xml:"tests,attr"`
	Failures   int             `xml:"failures,attr"`
	Errors     int             `xml:"errors,attr"`
	Skipped    int             `xml:"skipped,attr"`
	Time       string          `xml:"time,attr"`
	Timestamp  string          `xml:"timestamp,attr"`
	Properties []junitProperty `xml:"properties>property"`
	Cases      []junitCase     `xml:"testcase"`
}

type junitProperty struct {
	Name  string `xml:"name,attr"`
	Value string `xml:"value,attr"`
}

type junitCase struct {
	Class   string     `xml:"classname,attr"`
	Name    string     `xml:"name,attr"`
	Time    string     `xml:"time,attr"`
	Failure *junitNote `xml:"failure"`
	Error   *junitNote `xml:"error"`
	Skipped *junitNote `xml:"skipped"`
	Output  string     `xml:"system-out,omitempty"`
}

type junitNote struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

func junitTime(seconds float64) string { return fmt.Sprintf("%.3f", seconds) }

// WriteJUnit prints JUnit XML with one test case for each check and placement. What is reported apart
// counts as skipped. A run that stopped early has one more case, with an error.
func (r *Report) WriteJUnit(w io.Writer) error {
	suite := junitSuite{Name: "lockcert", Time: junitTime(r.Seconds), Timestamp: r.Began.UTC().Format("2006-01-02T15:04:05"),
		Properties: []junitProperty{{"seed", strconv.FormatUint(r.Seed, 10)}}}
	for i, dir := range r.Dirs {
		suite.Properties = append(suite.Properties, junitProperty{fmt.Sprint("mount.", i), dir})
	}
	for _, x := range r.Results {
		feature, _, _ := strings.Cut(x.Check, "/")
		c := junitCase{Class: "lockcert." + feature, Name: x.Check + " " + x.Place, Time: junitTime(x.Seconds)}
		var story strings.Builder
		x.write(&story)
		switch {
		case x.counts():
			c.Failure = &junitNote{x.Detail, story.String()}
			suite.Failures++
		case x.Status == Fail:
			c.Skipped, c.Output = &junitNote{Message: "differs, which POSIX leaves open: " + x.Detail}, story.String()
			suite.Skipped++
		case x.Status == Skip:
			c.Skipped = &junitNote{Message: x.Detail}
			suite.Skipped++
		case x.Undecided > 0 || x.FreedAfter > 0:
			c.Output = x.word()
		}
		suite.Cases = append(suite.Cases, c)
	}
	if r.Error != "" {
		suite.Cases = append(suite.Cases, junitCase{Class: "lockcert", Name: "run", Time: junitTime(0), Error: &junitNote{Message: r.Error}})
		suite.Errors++
	}
	suite.Tests = len(suite.Cases)
	text, err := xml.MarshalIndent(junitSuites{Suite: suite}, "", "  ")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, text)
	return err
}
