package scratch

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestExemptionHoldsWhereverThePurgeBegins(t *testing.T) {
	top := t.TempDir()
	t.Chdir(top)
	treetest.Must(t, os.MkdirAll("s/ann", 0o700), os.Symlink("s", "link"), os.Symlink("/", "s/root"))
	const all, envs, nothing = "all", "envs", "nothing"
	for _, c := range []struct{ line, tree, keeps string }{
		{"@/s/*/envs", "@/s/ann", envs},
		{"- @/s/*/envs/", "s/ann", envs},
		{"s/*/envs", "s/ann", envs},
		{"s/ann/envs", "@/s/ann", envs},
		{"s/ann", "@/link/ann", all},
		{"ann/envs", "@/s/ann", envs},
		{"{ann,bob}/envs", "@/s/ann", envs},
		{"*/envs", "@/s/ann", envs},
		{"[r-t]/ann/envs", "@/s/ann", envs},
		{"s/ann/*", "@/s/ann", all},
		{"*/s/ann", "@/s/ann", all},
		{"{@/s/ann/envs,@/s/bob}", "@/s/ann", envs},
		{"@/s/{ann/,bob/envs}", "@/s/ann", all},
		{"ann/*", "@/s/ann", nothing},
		{"../x/envs", "../x", envs},
		{"@/s/{ann,bob}/envs", "@/s/ann", envs},
		{"@/link/*/envs", "@/s/ann", envs},
		{"@/[a]/envs", "@/[a]", envs},
		{"/*/", "@/s/ann", envs},
		{"; see [1\r\ufeff \"envs\"\t# conda", "@/s/ann", envs},
		{"@/s/ann", "@/s/ann/deep", all},
		{"@/s/{ann,bob}", "@/s/ann", all},
		{"@/s/a*/", "@/s/ann", all},
		{"@/link/ann/***", "@/s/ann", all},
		{"@/s/an", "@/s/ann", nothing},
		{"@/s/bob/envs", "@/s/ann", nothing},
		{"@/s/root", "@/s", nothing},
		{"s", "@/s/ann", nothing},
		{".*", "../x", nothing},
	} {
		treetest.Must(t, os.WriteFile("list", []byte(strings.ReplaceAll(c.line, "@", top)), 0o600))
		e, err := Exclusions(strings.ReplaceAll(c.tree, "@", top), nil, []string{"list"})
		treetest.Must(t, err)
		got := nothing
		if e.whole != "" || e.rules.Has("file", false, filepath.Clean) {
			got = all
		} else if e.rules.Has("envs", true, filepath.Clean) {
			got = envs
		}
		if got != c.keeps {
			t.Errorf("%q keeps %s of %s, want %s", c.line, got, c.tree, c.keeps)
		}
	}
	treetest.Must(t, os.WriteFile("list", []byte("a\r\n+ b\r\n"), 0o600))
	_, err := Exclusions("s", nil, []string{"list"})
	errtest.Contains(t, err, "list, line 2")
}

func TestExemptionWithoutAMatchIsReported(t *testing.T) {
	s := newScene(t, files{"tree/kept": "1", "tree/old": "2"})
	s.cutOff()
	var err error
	s.purge.Exclude, err = Exclusions(s.clusterPath("tree"), []string{s.clusterPath("*/kept"), "typo"}, []string{os.DevNull})
	var out bytes.Buffer
	treetest.Must(t, err, s.print(&Printer{Out: &out, JSON: true}, anyAge))
	if !strings.Contains(out.String(), `"warnings":["the pattern \"typo\" matched nothing"]`) {
		t.Errorf("the output is %s", &out)
	}
	clustertest.Expect(t, s.dir, files{"tree/kept": "1"})
}

func TestAnExclusionThatLeadsNowhereStopsThePurge(t *testing.T) {
	s := newScene(t, files{"tree/ann/envs/f": "1", "other/f": "2", "tree/bea/envs/f": "", "tree/run #2/f": ""})
	treetest.Must(t, os.Symlink("ann/envs", s.dir+"/tree/link"), os.Symlink("/nodes"+s.clusterPath("tree/ann"), s.dir+"/tree/full"),
		os.Symlink("/no/such/place", s.dir+"/tree/away"), os.Symlink("link", s.dir+"/tree/chain"))
	clustertest.Remount(t) // with no cut-off, the runs that are accepted delete nothing
	tree, err := OnMount(s.dir + "/tree")
	treetest.Must(t, err)
	list := t.TempDir() + "/list"
	rootsLink := ""
	if os.Geteuid() == 0 {
		rootsLink = "symbolic link"
	}
	for lines, refusal := range map[string]string{
		"*.keep\n/.s3\nno/such":         "",
		"/ann/envs/f # a comment":       "",
		"MOUNT/tree/ann/envs":           "",
		"MOUNT/other/f\nROOT/other/f":   "",
		"ROOT/tree/*/none":              "",
		"/link\n/ann":                   "",
		"":                              "is empty",
		"# header\n; another":           "",
		"/lustre/tree/ann/envs":         `there is no "/lustre/tree/ann/envs"`,
		"\"/lustre/*/envs\"\n/ann/evns": "1 more exclusions",
		"MOUNT/tree/bob/envs":           "matches nothing",
		"/ann/envs/f/":                  "matches nothing",
		"/link/f":                       "without following links",
		"/link":                         `exclude "/ann/envs" too`,
		"ROOT/tree/link/*":              "symbolic link",

		"/ann/gone # [RT 4711]":                    `there is no "/ann/gone"`,
		"ROOT/tree/gone #*needed?":                 "matches nothing",
		"/link # why?":                             "symbolic link",
		"ROOT/tree/run #2\nROOT/tree/run #[0-9]/f": "",
		"/full":                `/tree/ann" too`,
		"/full\nROOT/tree/ann": "",
		"/link\n/link/f\nenvs": "",
		"/chain\n/link\n/away\nMOUNT/tree/ann/envs/": "",
		"ROOT/other/gone\nMOUNT/other/gone/*":        "",
		"ROOT/otherROOT/tree/ann":                    "matches nothing",
		"/*/envs,ROOT/tree/bea":                      "several paths",
		"*.keep /bea/envs":                           "several paths",
		"ROOT/tree/{ann,bae}/envs":                   `did you mean "bea"`,
		"ROOT/tree/{ann,zoe}/{envs,src}":             "",
		"/anns":                                      `did you mean "ann"`,
		"/anns\n/ann\n/bea2":                         "",

		"ROOT/tree/{bea,link}":                           "symbolic link",
		"ROOT/tree/{bea,full}/envs":                      "without following links",
		"ROOT/tree/{bea,full}/envs\n/ann":                "",
		"ROOT/tree/*/f":                                  rootsLink,
		"ROOT/tree/*/*.keep":                             "",
		"ROOT/tree/{ann,bea}/evns":                       `did you mean "envs"`,
		"{ROOT/tree/ann/gone,/lustre/x}":                 "no choice",
		"ROOT/tree/{ann,bea}/gone":                       "no choice",
		"ROOT/tree/{anm/envs,bea/envs}":                  `did you mean "ann"`,
		"ROOT/tree/*/envs":                               "",
		"/{lustre,gpfs}ROOT/tree/ann":                    "no choice",
		"ROOT/other/ann/envs":                            "matches nothing",
		"ROOT/other/ann/envs\n/ann/envs\nROOT/other/bea": "",
		"ROOT/tree/" + strings.Repeat(`\{a,b\}`, 32):     "",
	} {
		lines = strings.NewReplacer("MOUNT/", s.dir+"/", "ROOT/", s.clusterPath("")).Replace(lines)
		treetest.Must(t, os.WriteFile(list, []byte(lines), 0o600))
		s.purge = Purge{Apply: true, Jobs: 1, Since: time.Unix(1, 0)}
		s.purge.Exclude, err = Exclusions(tree.Path, nil, []string{list})
		treetest.Must(t, err)
		err := s.runOn(t.Context(), tree)
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%q: %v, want %q", lines, err, refusal)
		}
	}
}

// A mount's path to the tree must not change what a path from the root of the file system keeps.
func TestPathFromTheRootHoldsOnAMount(t *testing.T) {
	for pattern, tree := range map[string]string{
		"/home":              "/home/ann",
		"/scratch/ann/*":     "/scratch/ann",
		"/scratch/ann/***":   "/scratch/ann",
		"/scratch/*/envs/**": "/scratch/bob/envs",
		"/*/eve":             "/scratch/eve",
	} {
		e, err := readExclusions(pathsOf("/mnt/a"+tree, "/mnt/a"+tree, tree), []string{pattern}, nil)
		treetest.Must(t, err)
		if e.whole == "" && !e.rules.Has("f", false, filepath.Clean) {
			t.Errorf("%q does not keep %s/f", pattern, tree)
		}
	}
}

func TestKeyWithAPathSharesAList(t *testing.T) {
	s := newScene(t, files{"tree/keep/f": "1", "tree/ann/f": "2", "other/keep/f": "3"})
	clustertest.Remount(t)
	s.env = clustertest.ClientKey(t, wire.Identity{Path: s.clusterPath("tree")})
	for pattern, refusal := range map[string]string{
		s.clusterPath("other/keep"):           "",
		s.clusterPath("tree/gone"):            "matches nothing",
		s.clusterPath("tere/ann"):             "matches nothing",
		"/lustre" + s.clusterPath("tree/ann"): "matches nothing",
		"/ann/gone":                           "matches nothing",
	} {
		s.purge = Purge{Apply: true, Jobs: 1, Since: time.Unix(1, 0)}
		var err error
		s.purge.Exclude, err = DirectExclusions(s.clusterPath("tree"), []string{pattern}, nil)
		treetest.Must(t, err)
		err = s.run(t.Context())
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%q: %v, want %q", pattern, err, refusal)
		}
	}
}

func TestKeyWithAPathKeepsWhatAnotherMountpointMayName(t *testing.T) {
	s := newScene(t, files{"tree/keep/f": "1", "tree/ann/envs/f": "2", "tree/ann/f": "3"})
	s.cutOff()
	clustertest.Remount(t)
	s.env = clustertest.ClientKey(t, wire.Identity{Path: s.clusterPath("tree")})
	var err error
	s.purge.Exclude, err = DirectExclusions(s.clusterPath("tree"), []string{"/lustre/fs1/keep", "/lustre/*/envs", "/homes/*"}, nil)
	treetest.Must(t, err, s.run(t.Context()))
	s.expectOutcomes(outcomes{"tree/ann/f": Deleted})
}

func TestListThatIsGivenAsAPatternStopsThePurge(t *testing.T) {
	s := newScene(t, files{"tree/proj/f": "1"})
	s.cutOff()
	t.Chdir(t.TempDir())
	treetest.Must(t, os.WriteFile("keep.list", []byte("# RT 1\n"+s.clusterPath("tree/proj\n")), 0o600),
		os.WriteFile("f", []byte("/usr/bin/make\n"), 0o600))
	var err error
	s.purge.Exclude, err = DirectExclusions(s.clusterPath("tree"), []string{"keep.list"}, nil)
	treetest.Must(t, err)
	errtest.Contains(t, s.run(t.Context()), "write --exclude-from")

	inTree := s.dir + "/tree/keep.list"
	treetest.Must(t, os.WriteFile(inTree, []byte(s.dir+"/tree/proj\n"), 0o600))
	tree, err := OnMount(s.dir + "/tree")
	treetest.Must(t, err)
	for pattern, refused := range map[string]bool{inTree: true, exclude.Escaped(inTree): false} {
		s.purge = Purge{Apply: true, Jobs: 1, Since: time.Unix(1, 0)}
		s.purge.Exclude, err = Exclusions(tree.Path, []string{pattern}, nil)
		treetest.Must(t, err)
		if err := s.runOn(t.Context(), tree); (err != nil) != refused {
			t.Errorf("%s: %v", pattern, err)
		}
	}

	s.purge = Purge{Apply: true, Jobs: 1, Since: time.Unix(1, 0)}
	s.purge.Exclude, err = DirectExclusions(s.clusterPath("tree"), []string{"keep.list", "f"}, []string{"keep.list"})
	treetest.Must(t, err, s.run(t.Context()))
}

func TestReadOnlyVolumeStaysUnlessItIsIncluded(t *testing.T) {
	s := newScene(t, files{"tree/ro/sub/file": "1", "tree/rw/file": "2"})
	volumes := volume.NewManager(s.env)
	for _, name := range []string{"ro", "rw"} {
		_, err := volumes.Adopt(t.Context(), name, s.clusterPath("tree/"+name), name == "ro")
		treetest.Must(t, err)
	}
	treetest.Must(t, volumes.Close())
	s.cutOff()
	for _, path := range []string{"tree", "tree/ro", "tree/ro/sub"} {
		tree, err := OnMount(s.dir + "/" + path)
		treetest.Must(t, err, s.runOn(t.Context(), tree))
	}
	clustertest.Expect(t, s.dir, files{"tree/ro/sub/file": "1", "tree/rw/": ""})
	if len(s.purge.warnings) != 3 {
		t.Errorf("the warnings are %q, want one for each run", s.purge.warnings)
	}

	s.purge = Purge{Apply: true, Jobs: 1, IncludeVolumes: true}
	s.cutOff()
	s.mustRun()
	s.expectOutcomes(outcomes{"tree/ro/sub/file": Deleted})
	treetest.Must(t, volumes.Remove(t.Context(), "ro"), volumes.Remove(t.Context(), "rw"), volumes.Close())
}
