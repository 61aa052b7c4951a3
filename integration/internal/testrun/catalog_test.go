package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func sampleTree() fstest.MapFS {
	files := map[string]string{
		"pure/a_test.go":        "package pure; import " + seedPackage + "; func FuzzIt() {}",
		"shell/a.go":            "package shell; func f() { go f() }",
		"shell/a_test.go":       "package shell",
		"untested/a.go":         "package untested",
		"other/go.mod":          "",
		"other/a_test.go":       "package other",
		"integration/a_test.go": `package i; func TestMain() {}; func TestQuick() {}; func TestFlaky() {}; func TestNew() { size() }`,
		"integration/b_test.go": `package i; func size() { os.Getenv("CAPSTAN_REAL") }`,
		".ci/lists/quick.txt":   "# a comment\nTestQuick",
		".ci/lists/race.txt":    "",
		".ci/flaky.txt":         "TestFlaky  its cause",
		skipsFile:               "",
	}
	for _, mode := range modes {
		files[".ci/lists/"+string(mode)+".txt"] = ""
	}
	tree := fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return tree
}

func TestNewTestsNeedNoEntryInAList(t *testing.T) {
	c, err := readCatalog(sampleTree())
	if err != nil {
		t.Fatal(err)
	}
	quick, rest := c.gate()
	wantJobs(t, "make test", quick, "TestQuick")
	wantJobs(t, "the rest of the gate", rest, "s3-test TestNew ./pure ./shell")
	searches, err := chooseSearches(c.searches(), "seeds,flaky race,fuzz,long", "race")
	if err != nil {
		t.Fatal(err)
	}
	wantJobs(t, "the soak", jobsOf(searches), "./shell ./pure FuzzIt TestNew ./pure TestFlaky")
	if _, err := chooseSearches(c.searches(), "kubernetes", ""); err == nil || !strings.Contains(err.Error(), "kube, ") {
		t.Errorf("an unknown entry gives %v", err)
	}
}

func TestAListCannotNameAMissingTest(t *testing.T) {
	tree := sampleTree()
	tree[".ci/lists/coded.txt"].Data = []byte("TestRenamed")
	if _, err := readCatalog(tree); err == nil || !strings.Contains(err.Error(), "coded.txt lists TestRenamed") {
		t.Errorf("got %v", err)
	}
}

func TestTheSoakFindsTheSeededTestsOfThisTree(t *testing.T) {
	c, err := readCatalog(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	for _, j := range []job{{unit, "./sim/osdsim"}, {unit, "./sim/mdsim"}, {mount, "TestDifferential"}} {
		if !slices.Contains(c.seeded, j) {
			t.Errorf("%v gets no new seeds", j)
		}
	}
}
