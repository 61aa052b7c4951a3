package lockcert

import (
	"encoding/xml"
	"regexp"
	"strings"
	"testing"
)

const markup = "<script>x</script>]]>&\"\x01\xff"

func sampleReport() *Report {
	trace := []Event{
		{Step: create(markup, ""), Call: 1000, Ret: 2000, mark: "first"},
		{Step: Step{Op: "killed"}, Worker: 1, Mount: 1, Call: 2500, Ret: 2500},
	}
	for range 2 * maxDrawn {
		trace = append(trace, Event{Step: unlink("f"), Call: 3000, Ret: 5000})
	}
	trace = append(trace, Event{Step: unlink("g"), Worker: 2, Call: 9000})
	return &Report{Dirs: []string{"/a", "node:/" + markup}, Seed: 7, Places: []string{Same, Across}, Results: []Result{
		{Check: "a/one", Place: Same, Status: Pass},
		{Check: "a/one", Place: Across, Status: Fail, Detail: markup, Trace: trace},
		{Check: "b/two", Place: Same, Status: Skip, Detail: "needs root"},
		{Check: "b/two", Place: Across, Status: Fail, Apart: true, Detail: "no trace"},
	}}
}

func TestJUnit(t *testing.T) {
	rep := sampleReport()
	rep.Error = "could not run: lost"
	var text strings.Builder
	if err := rep.WriteJUnit(&text); err != nil {
		t.Fatal(err)
	}
	var got junitSuites
	if err := xml.Unmarshal([]byte(text.String()), &got); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(text.String(), `<testsuite name="lockcert" tests="5" failures="1" errors="1" skipped="2"`) {
		t.Fatal(&text)
	}
	c := got.Suite.Cases
	if c[1].Name != "a/one across" || !strings.Contains(c[1].Failure.Text, "◀ first") || c[3].Failure != nil || c[4].Error.Message != rep.Error {
		t.Error(&text)
	}
}

func TestHTML(t *testing.T) {
	var b strings.Builder
	if err := sampleReport().WriteHTML(&b); err != nil {
		t.Fatal(err)
	}
	page := b.String()
	if found := regexp.MustCompile(`<script|ZgotmplZ|src=|url\(|@import|href="[^#]|https?:`).FindString(page); found != "" {
		t.Errorf("the page has %q", found)
	}
	for _, want := range []string{"NOT CONFORMANT: 1 failed", `href="#a-one-across"`, `id="a-one-across"`, "&lt;script&gt;",
		"◀ first", "with 26 earlier ones", `<rect x="0%" width="11.1%"`, `<rect x="88.87%" width="11.12%" y="4" height="12" rx="1" class="open"`} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}
