package smalltoml

import (
	"fmt"
	"strings"
	"testing"
)

func nested(depth int) string {
	return "z = " + strings.Repeat("{a=", depth) + "1" + strings.Repeat("}", depth)
}

func expect(t *testing.T, text, want string) {
	t.Helper()
	_, err := Decode(text, new(map[string]any))
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%.80q: got %v, want %q", text, err, want)
	}
}

func TestLimits(t *testing.T) {
	longest := strings.Repeat("k", maxKeyBytes)
	for text, want := range map[string]string{
		nested(maxDepth):             "",
		"\n" + nested(maxDepth+1):    "line 2: lists and tables are nested more than 4 deep",
		"a = [[[[[1]]]]]":            "nested",
		longest + " = 1":             "",
		longest + ".k = 1":           "longer than 128 bytes",
		"[" + longest + ".k]":        "longer than",
		`[["` + longest + `"]]`:      "longer than",
		"a = {" + longest + "k = 1}": "longer than",
		"a = [\n'" + longest + "']":  "",

		"a = [" + strings.Repeat("1,", maxItems-2) + "]": "",
		"a = [" + strings.Repeat("1,", maxItems-1) + "]": "more than 4096 names and list items",
		strings.Repeat("a.", maxItems+1):                 "more than 4096",
	} {
		expect(t, text, want)
	}
}

func TestStringsAndCommentsNeitherCountNorHideWhatFollows(t *testing.T) {
	const brackets = "[[[[[{{{{{"
	for _, before := range []string{
		`# "it's ` + brackets,
		`a = "\"#` + brackets + `\\"`,
		`a = '"` + brackets + `\'`,
		`a = ["", '']`,
		`a = """` + "\n" + `\"""` + brackets + `"""""`,
		`a = '''` + "\n" + brackets + `\''''`,
	} {
		expect(t, before+"\n"+nested(maxDepth), "")
		expect(t, before+"\n"+nested(maxDepth+1), "nested")
	}
}
