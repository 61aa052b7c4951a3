package doctest

import (
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	usersIndex        = "docs/README.md"
	contributorsIndex = "docs/internals/README.md"
)

// contents lists the pages of the manual. Each topic has one, so a new feature usually gets a
// section in one of these, and a link from the others.
var contents = []struct{ index, dir, names string }{
	{usersIndex, ".", "README CHANGELOG"},
	{usersIndex, "docs/guides", "planning installing mounting kubernetes"},
	{usersIndex, "docs/guides", "users copying gateways s3 hpc training conformance"},
	{usersIndex, "docs/guides", "monitoring maintenance disks pools quotas upgrading"},
	{usersIndex, "docs/guides", "snapshots backup disaster-recovery security encryption"},
	{usersIndex, "docs/guides", "troubleshooting repair"},
	{usersIndex, "docs/reference", "limits guarantees corner-cases vxattrs interfaces threat-model glossary"},
	{usersIndex, "docs/reference", "cli config health metrics lock-tables session-tables"}, // generated
	{usersIndex, "docs", "performance internals/README"},

	{contributorsIndex, ".", "CONTRIBUTING"},
	{contributorsIndex, "docs", "formats"},
	{contributorsIndex, "docs/internals", "architecture testing terms"},
	{contributorsIndex, "docs/internals", "locks caps recovery steps ranks quotas"},
	{contributorsIndex, "docs/internals", "replication store snapshots erasure damage"},
	{contributorsIndex, "docs/internals", "kernel data permissions takeover s3"},
}

// listedPages maps the path of each page in contents to its index.
func listedPages() map[string]string {
	indexOf := map[string]string{}
	for _, row := range contents {
		for name := range strings.FieldsSeq(row.names) {
			indexOf[path.Join(row.dir, name+".md")] = row.index
		}
	}
	return indexOf
}

func TestManualHasExactlyTheListedPages(t *testing.T) {
	listed := listedPages()
	for _, p := range manual(t) {
		if listed[p.Path] == "" && p.Path != usersIndex {
			t.Errorf("%s is not in contents: make it a section of the page of its topic", p.Path)
		}
		delete(listed, p.Path)
	}
	for page := range listed {
		t.Errorf("%s is in contents, but does not exist", page)
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	links := map[string][]string{}
	for _, p := range manual(t) {
		for _, to := range captures(link, p.Prose()) {
			links[p.Path] = append(links[p.Path], path.Join(path.Dir(p.Path), to))
		}
	}
	for page, index := range listedPages() {
		if !slices.Contains(links[index], page) {
			t.Errorf("%s does not link to %s", index, page)
		}
	}
}

// A link reaches only the first of two equal headings, and Section returns both.
func TestHeadingsOfAPageDiffer(t *testing.T) {
	for _, p := range manual(t) {
		if p.Path == "CHANGELOG.md" { // each version has the same parts
			continue
		}
		titles := captures(heading, p.Prose())
		for i, title := range titles {
			if slices.Contains(titles[:i], title) {
				t.Errorf("%s has the heading %q twice", p.Path, title)
			}
		}
	}
}
