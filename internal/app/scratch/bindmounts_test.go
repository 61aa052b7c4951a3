package scratch

import (
	"strings"
	"testing"
)

func TestAnExclusionThroughAMountNeedsThePathThatTheWalkMeets(t *testing.T) {
	aliases := []alias{
		{point: "/mnt/scratch/proj", hidden: "/scratch/proj", shown: "/scratch/store/p1"},
		{point: "/mnt/home/ann/work", hidden: "/home/ann/work", shown: "/scratch/ann"},
		{point: "/sets", shown: "/scratch/data"},
	}
	for _, c := range []struct{ tree, patterns, missing string }{
		{"/scratch", "proj", "/scratch/store/p1"},
		{"/scratch", "/proj/*", "/scratch/store/p1/*"},
		{"/scratch", "/scratch/*/envs", "/scratch/store/p1/envs"},
		{"/scratch/store", "/scratch/proj", "/scratch/store/p1"},
		{"/scratch", "/mnt/home/ann/work/envs", "/scratch/ann/envs"},
		{"/scratch/ann", "/home/ann/work/envs", "/scratch/ann/envs"},
		{"/scratch/ann/deep", "/home/ann/work", "/scratch/ann"},
		{"/scratch", "/sets/{a,b}", "/scratch/data/a"},
		{"/scratch", "proj /store/p1", ""},
		{"/scratch", "/scratch/*/envs /scratch/store/p1/envs", ""},
		{"/scratch", "/proj/*.db /mnt/scratch/store/p1/*.db", ""},
		{"/scratch", "envs *.keep /bob /home", ""},
		{"/scratch/bob", "/scratch/proj /sets", ""},
	} {
		e, err := readExclusions(pathsOf("/mnt"+c.tree, "/mnt"+c.tree, c.tree), strings.Fields(c.patterns), nil)
		if err != nil {
			t.Fatal(err)
		}
		slip := e.aliasSlip(aliases)
		if (slip == nil) != (c.missing == "") || slip != nil && !strings.Contains(slip.Error(), `exclude "`+c.missing+`" too`) {
			t.Errorf("a purge of %s that excludes %s: %v, want %q", c.tree, c.patterns, slip, c.missing)
		}
	}
}
