package testplan

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

func mustParse(t *testing.T, text string) Table {
	t.Helper()
	table, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func mustDiscover(t *testing.T, files map[string]string) Source {
	t.Helper()
	tree := fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte("package p\n" + text)}
	}
	source, err := Discover(tree)
	if err != nil {
		t.Fatal(err)
	}
	return source
}

func wantKeys(t *testing.T, what string, rows Table, want ...string) {
	t.Helper()
	var got []string
	for _, r := range rows {
		got = append(got, r.String())
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestBadLinesAreNamed(t *testing.T) {
	for line, want := range map[string]string{
		"always 1 1 unit":          "want tier, wall, cpu, suite and name",
		"often 1 1 unit ./a":       `the tier "often"`,
		"always 1 1 units ./a":     `the suite "units"`,
		"always 1m 1 unit ./a":     `"1m" is not a number of seconds`,
		"always 1 -1 unit ./a":     `"-1" is not a number of seconds`,
		"always 1 NaN unit ./a":    `"NaN" is not a number of seconds`,
		"mode 1 1 mount TestA":     `the tier "mode" is for`,
		"always 1 1 snapped TestA": `the tier "mode" is for`,
	} {
		if _, err := Parse("# comment\n" + line); err == nil || !strings.Contains(err.Error(), "line 2: "+want) {
			t.Errorf("%s: got %v, want %s", line, err, want)
		}
	}
}

func TestAMeasurementReplacesAnEstimate(t *testing.T) {
	table := mustParse(t, "rotate ~60 30 make faults\nrotate ~9 9 make churn")
	table = mustParse(t, table.WithTimes(mustParse(t, "always 70 20 make faults")).Format())
	want := Table{
		{Key: Key{Make, "churn"}, Tier: Rotate, Wall: 9 * time.Second, CPU: 9 * time.Second, Estimated: true},
		{Key: Key{Make, "faults"}, Tier: Rotate, Wall: 70 * time.Second, CPU: 20 * time.Second},
	}
	if !slices.Equal(table, want) {
		t.Errorf("got:\n%swant:\n%s", table.Format(), want.Format())
	}
}

func TestMergeFollowsTheSource(t *testing.T) {
	source := mustDiscover(t, map[string]string{
		"pure/a_test.go":          "func TestA() { go f() }\nfunc FuzzB() {}",
		"shell/a.go":              "func f() { go f() }",
		"shell/a_test.go":         "func TestA() {}",
		"untested/a.go":           `import "sync"`,
		"pure/testdata/a_test.go": "func TestA() {}",
		"integration/a_test.go":   "func TestMain() {}\nfunc TestShort() {}\nfunc TestLong() { t.Run(span) }",
		"integration/b_test.go":   `func span() { long() }; func long() { os.Getenv("CAPSTAN_REAL") }`,
	})
	table := mustParse(t, "rotate 1 1 unit ./pure TestA\nrotate 1 1 unit ./pure TestGone\nmode 1 1 coded TestShort")
	merged, added, removed := table.Merge(source)
	wantKeys(t, "added", added.Where(func(r Row) bool { return r.Suite != Make }),
		"fuzz ./pure FuzzB", "mount TestLong", "mount TestShort", "race ./shell", "real TestLong", "unit ./pure", "unit ./shell")
	wantKeys(t, "removed", removed, "unit ./pure TestGone")
	wantKeys(t, "kept", merged[:len(merged)-len(added)], "unit ./pure TestA", "coded TestShort")
}

func TestPlanHasTheFixedAndTheChangedTestsWhateverTheyCost(t *testing.T) {
	source := mustDiscover(t, map[string]string{
		"integration/a_test.go": "func TestChanged() {}",
		"integration/b_test.go": "func TestQuick() {}\nfunc TestAlways() {}\nfunc TestOther() {}",
	})
	table := mustParse(t, `
		quick  9 9 mount TestQuick
		always 9 9 mount TestAlways
		mode   9 9 moved TestQuick
		mode   9 9 coded TestQuick
		mode   9 9 snapped TestQuick
		mode   9 9 raced TestQuick
		rotate 9 9 mount TestOther
		rotate 9 9 mount TestChanged
		rotate 9 9 make kube-test
		rotate 9 9 make scale-short`)
	tree := Tree("abc")
	changed := []string{"integration/a_test.go", "integration/kube/x.go", "integration/scale2/x.go"}
	plan := table.Plan(tree, source, changed, time.Second)
	wantKeys(t, "required", plan.Required,
		"mount TestQuick", "mount TestAlways", string(tree.Mode())+" TestQuick", "mount TestChanged", "make kube-test")
	wantKeys(t, "optional", plan.Optional)
}

func TestARowOfAModeCanRotate(t *testing.T) {
	tree := Tree("abc")
	row := string(tree.Mode()) + " TestSlow"
	plan := mustParse(t, "rotate 9 9 "+row).Plan(tree, nil, nil, time.Minute)
	wantKeys(t, "required", plan.Required)
	wantKeys(t, "optional", plan.Optional, row)
}

func checkedIn(t *testing.T) (Table, Source) {
	t.Helper()
	const root = "../../.."
	text, err := os.ReadFile(root + "/" + Path)
	if err != nil {
		t.Fatal(err)
	}
	source, err := Discover(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	return mustParse(t, string(text)), source
}

func TestTableHasEveryTestWithItsTime(t *testing.T) {
	table, source := checkedIn(t)
	_, added, removed := table.Merge(source)
	wantKeys(t, "run these, and then make times", added)
	wantKeys(t, "these tests are gone: run make times", removed)
	wantKeys(t, "these have no time: run them, and then make times", table.Where(func(r Row) bool { return r.Wall == 0 }))
}

func TestTiersFitTheirBudgets(t *testing.T) {
	table, _ := checkedIn(t)
	if cost := Cost(table.Where(func(r Row) bool { return r.Tier == Quick })); cost > QuickBudget {
		t.Errorf("the quick tier costs %v, and may cost %v", cost, QuickBudget)
	}
	for _, mode := range Modes {
		if cost := Cost(table.Fixed(mode)); cost > FixedBudget {
			t.Errorf("with the mode %s, every CI run costs %v, and may cost %v: let some rows rotate", mode, cost, FixedBudget)
		}
	}
}

func TestReleasedDataIsAlwaysTested(t *testing.T) {
	table, _ := checkedIn(t)
	wantKeys(t, "these may not rotate", table.Where(func(r Row) bool {
		return r.Tier == Rotate && r.Suite == Mount && strings.Contains(r.Name, "Release")
	}))
}

// A row that is too long for what the fixed rows leave would never run.
func TestEveryRowGetsItsTurn(t *testing.T) {
	const trees, leastRuns = 200, 5
	table, source := checkedIn(t)
	runs := map[Key]int{}
	for n := range trees {
		plan := table.Plan(Tree(fmt.Sprint(n)), source, nil, Budget)
		rows := slices.Concat(plan.Required, plan.Optional)
		if cost := Cost(rows); cost > Budget {
			t.Errorf("the run for tree %d costs %v", n, cost)
		}
		for _, r := range rows {
			runs[r.Key]++
		}
	}
	wantKeys(t, "these run too rarely", table.Where(func(r Row) bool { return runs[r.Key] < leastRuns }))
}
