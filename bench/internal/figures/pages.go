package figures

import (
	"fmt"
	"strings"
)

// part is a group of figures that are measured and published together.
type part struct {
	name      string
	measure   func(size sizes, out string) results
	sections  []section
	chartFile string
	chart     func(results) string
}

var parts = []part{
	{"peers", measurePeers, peerSections, "docs/performance.svg", func(r results) string {
		return chart(r, workloadsWhere(func(w workload) bool { return w.charted }))
	}},
	featurePart("programs", measurePrograms, programTable),
	{name: "pauses", measure: measurePauses, sections: []section{
		{"README.md", "pause", pauseHeadline},
		{"docs/reference/guarantees.md", "pauses", pauseTable},
	}},
	{"ranks", measureRanks, rankSections, "docs/ranks.svg", rankChart},
	{name: "jobs", measure: measureJobs, sections: []section{{"docs/performance.md", "short jobs", shortRankTable}}},
	{name: "reads", measure: measureReads, sections: []section{{"docs/performance.md", "read storms", readRankTable}}},
	{name: "unspread", measure: measureUnspread, sections: []section{{"docs/performance.md", "unspread loads", unspreadRankTable}}},
	featurePart("datasets", measureDatasets, datasetTable),
	featurePart("encryption", measureEncryption, encryptionTable),
	featurePart("compression", measureCompression, compressionTable),
	featurePart("changes", measureChanges, func(r results) string { return r.Changes }),
	featurePart("migration", measureMigration, func(r results) string { return r.Migration }),
}

// section is the generated text between the lines <!-- figures: NAME --> and <!-- end --> of a page.
type section struct {
	page  string
	name  string
	write func(results) string
}

var peerSections = []section{
	{"README.md", "headline", headline},
	{"docs/performance.md", "conditions", conditions},
	{"docs/performance.md", "rates", func(r results) string { return comparison(r, workloads, rate) }},
	{"docs/performance.md", "cpu", func(r results) string { return comparison(r, workloads, cpuMicros) }},
	{"docs/performance.md", "tails", func(r results) string {
		return comparison(r, workloadsWhere(func(w workload) bool { return w.tail }), p99Millis)
	}},
}

var rankSections = []section{
	{"docs/performance.md", "rank conditions", rankConditions},
	{"docs/performance.md", "steady loads", steadyRankTable},
	{"docs/performance.md", "ranks of CephFS", rivalRankTable},
}

// replace returns the page with a new body in the section.
func (s section) replace(page, body string) (string, error) {
	const end = "<!-- end -->\n"
	begin := "<!-- figures: " + s.name + " -->\n"
	if n := strings.Count(page, begin); n != 1 {
		return "", fmt.Errorf("%s: found %q %d times, want once", s.page, begin, n)
	}
	before, rest, _ := strings.Cut(page, begin)
	old, after, closed := strings.Cut(rest, end)
	if !closed || strings.Contains(old, "<!-- figures:") {
		return "", fmt.Errorf("%s: section %s lacks %q", s.page, s.name, end)
	}
	// Without the blank lines, some renderers take the table and the comments for one block.
	return before + begin + "\n" + body + "\n" + end + after, nil
}

// rewrite returns the new text of every file, given the present text of the sections' pages.
func (p part) rewrite(r results, pages map[string]string) (map[string]string, error) {
	files := map[string]string{}
	if p.chart != nil {
		files[p.chartFile] = p.chart(r)
	}
	for _, s := range p.sections {
		text, begun := files[s.page]
		if !begun {
			text = pages[s.page]
		}
		text, err := s.replace(text, s.write(r))
		if err != nil {
			return nil, err
		}
		files[s.page] = text
	}
	return files, nil
}
