package exclude

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/accounts"
)

// Some exclusions can be read in another way, as `envs,*.keep` or the name of a list can. Each is also a valid
// pattern, so only the tree can tell. A command that deletes first walks the tree without changing it. It refuses
// such an exclusion if that matches nothing, while the other reading matches an entry that is not excluded.

const (
	// maxOtherReadings limits the patterns that are tried for all exclusions of a command.
	maxOtherReadings = 1000
	// maxReadingsOfOne limits those of one doubt.
	maxReadingsOfOne = maxOtherReadings / 4
	// maxListFiles limits the exempt files that are read, in case they are lists of exclusions.
	maxListFiles = 100
)

var (
	unexpanded = regexp.MustCompile(`^(\$\w+|\$\{[^}]+\}|~[\w.-]*)"?/+(.+)`)
	homeOfUser = regexp.MustCompile(`^~([\w.@-]+)(?:/+(.*))?$`)
	// wrapped finds a pattern within typographic quotes, or a line whose comment follows without a blank.
	wrapped = regexp.MustCompile(`^[“‘„](.+)[”’“]$|^([^#]+)#\s`)
	// quotedPart finds what a shell would have taken out of its quotes, as in `/home/*/"my data"`.
	quotedPart = regexp.MustCompile(`"([^"]*[^"\\])"|'([^']*[^'\\])'|“([^”]+)”`)
	// gluedFlag finds a flag that has become a part of a pattern, as when lines are joined without a blank.
	gluedFlag = regexp.MustCompile(`--(?:exclude |[a-z-]+=|empty-dirs$)`)
	// suffixWithComma finds the files of RCS and coverage.py, as in `*,v` and `*.py,cover`.
	suffixWithComma = regexp.MustCompile(`^\*[^,/]*,(v|cover)$`)
	otherSeparator  = regexp.MustCompile(`([^\\{;| ])[;| ]+`)
	shellRange      = regexp.MustCompile(`(^|[^\\])\{\w+\.\.\w+\}`)
	blankInChoice   = regexp.MustCompile(`\s*([{,}])\s*`)
)

// A doubt is one other way to read an exclusion.
type doubt struct {
	patterns []string
	advice   string
	needsTwo bool // a match of only one pattern is no evidence
	ofFile   bool // the patterns are the lines of the file that the exclusion names
	inChoice bool // the other choices may match all the same

	written *Rule
	meant   List
}

// MayMean adds another way to read the rule, for the next Trial.
func (r *Rule) MayMean(pattern, advice string) {
	r.doubts = append(r.doubts, doubt{patterns: []string{pattern}, advice: advice})
}

func doubtsAbout(rule *Rule, readsFile bool) (doubts []doubt) {
	const several = "give each pattern as an exclusion of its own, without a separator"
	text, plain := rule.Text, Bare(Plain(rule.Text))
	if plain != Bare(text) && !rule.HasPlain {
		doubts = append(doubts, doubt{patterns: []string{plain}, advice: "leave out its comment, quotes or outer blanks"})
	}
	if strings.Contains(text, "\n") { // each line may have a comment
		return append(doubts, doubt{patterns: strings.Split(text, "\n"), advice: several})
	}
	if parts := split(plain, ",;|"); !slices.Equal(parts, []string{plain}) {
		doubts = append(doubts, doubt{patterns: parts, needsTwo: suffixWithComma.MatchString(plain), advice: several})
	} else if parts := split(plain, " \t:"); len(parts) > 1 {
		doubts = append(doubts, doubt{patterns: parts, needsTwo: true, advice: several})
	}
	if tight := innermostChoice.ReplaceAllStringFunc(plain, withoutBlanks); tight != plain {
		doubts = append(doubts, doubt{patterns: []string{tight}, inChoice: true, advice: "leave out the blanks in {A,B}"})
	}
	if mended := mendChoices(plain); mended != plain {
		doubts = append(doubts, doubt{patterns: []string{mended}, advice: "write a choice as {A,B}"})
	}
	if wide := shellRange.ReplaceAllString(plain, "$1*"); wide != plain {
		doubts = append(doubts, doubt{patterns: []string{wide}, advice: "write the range as {1,2,3} or [1-3], since no shell expands it"})
	}
	if unquoted := quotedPart.ReplaceAllString(WithoutComment(text), "$1$2$3"); Bare(unquoted) != plain {
		inChoice := combinations(unquoted) > 1
		doubts = append(doubts, doubt{patterns: []string{unquoted}, inChoice: inChoice, advice: "leave out its quotes"})
	}
	choices := []string{plain}
	if combinations(plain) > 1 && checkCost(plain) == nil {
		choices = Choices(plain)
	}
	for _, choice := range choices {
		if m := unexpanded.FindStringSubmatch(choice); m != nil {
			advice := fmt.Sprintf("nothing has expanded %s, so write the path", m[1])
			doubts = append(doubts, doubt{patterns: tails(m[2]), inChoice: len(choices) > 1, advice: advice})
		}
		if m := homeOfUser.FindStringSubmatch(choice); m != nil {
			advice := fmt.Sprintf("nothing has expanded ~%s, so write the path", m[1])
			home := m[1] + "/" + m[2]
			if _, err := accounts.Users().ID(m[1]); err != nil { // as in ~snapshot, it may be a name that any user could make
				home = "/" + home
			}
			doubts = append(doubts, doubt{patterns: []string{home}, inChoice: len(choices) > 1, advice: advice})
		}
	}
	if parts := gluedFlag.Split(plain, -1); len(parts) > 1 {
		doubts = append(doubts, doubt{patterns: parts, advice: "write only that, and a blank before any flag"})
	}
	if m := wrapped.FindStringSubmatch(plain); m != nil {
		doubts = append(doubts, doubt{patterns: []string{m[1] + m[2]}, advice: "write only that, and a blank before any comment"})
	}
	if readsFile && isLocalFile(text) {
		if lines, err := ReadList(text); err == nil { // else it is no list
			doubts = append(doubts, doubt{patterns: lines, ofFile: true, advice: "to read patterns from that file, write --exclude-from"})
		}
	}
	return doubts
}

// tails returns a path, and what follows each of its first slashes. The tree may begin at any of those.
func tails(text string) (all []string) {
	const deepestTree = 8 // below the variable
	for ; text != "" && len(all) < deepestTree; _, text, _ = strings.Cut(text, "/") {
		all = append(all, text)
	}
	return all
}

// mendChoices closes a brace that is left open, and puts commas into braces that have other separators.
func mendChoices(pattern string) string {
	if strings.Count(pattern, "{") == strings.Count(pattern, "}")+1 && !strings.Contains(pattern, `\{`) {
		pattern += "}"
	}
	return innermostChoice.ReplaceAllStringFunc(pattern, func(choice string) string {
		if strings.Contains(choice, ",") {
			return choice
		}
		return otherSeparator.ReplaceAllString(choice, "$1,")
	})
}

func withoutBlanks(choice string) string { return blankInChoice.ReplaceAllString(choice, "$1") }

// split cuts a text at the separators that are neither escaped nor within a choice or a class.
func split(text, separators string) (parts []string) {
	depth, start := 0, 0
	for i, c := range text {
		switch {
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		case depth == 0 && strings.ContainsRune(separators, c) && !strings.HasSuffix(text[:i], `\`):
			parts = append(parts, text[start:i])
			start = i + 1
		}
	}
	return slices.DeleteFunc(append(parts, text[start:]), func(part string) bool { return part == "" })
}

// Trial is the walk that settles the doubts about some rules.
type Trial struct {
	// Rules exclude what the tried ones do. The walk must ask their Has about each entry.
	Rules  List
	doubts []doubt
}

// NewTrial returns nil if no rule is in doubt. Add gives a rule a pattern, as the command would.
func NewTrial(rules List, add func(*Rule, string) error) *Trial {
	t := &Trial{Rules: slices.Clone(rules)}
	var budget Budget
	for _, d := range likeliestFirst(rules) {
		for _, pattern := range d.patterns {
			if len(t.Rules)+len(d.meant) >= len(rules)+maxOtherReadings {
				break
			}
			other := &Rule{Text: Plain(pattern), Optional: true, observes: true}
			matchesAll := strings.Trim(other.Text, "*/") == "" // as the first part of `*,v`
			if !matchesAll && budget.Take(other.Text) == nil && addWithChoices(other, add) == nil {
				d.meant = append(d.meant, other)
			}
		}
		if len(d.meant) > 1 || len(d.meant) == 1 && !d.needsTwo {
			t.Rules = append(t.Rules, d.meant...)
			t.doubts = append(t.doubts, d)
		}
	}
	if len(t.doubts) == 0 {
		return nil
	}
	return t
}

// likeliestFirst orders the doubts, so that names with blanks and the lines of an exempt file, which are rarely slips,
// cannot use up maxOtherReadings.
func likeliestFirst(rules List) []doubt {
	var likely, unlikely []doubt
	files := 0
	for _, rule := range rules {
		if rule.Optional || len(likely) >= maxOtherReadings {
			continue
		}
		for _, d := range append(doubtsAbout(rule, files < maxListFiles), rule.doubts...) {
			if d.ofFile {
				files++
			}
			d.written = rule
			d.patterns = slices.Clone(d.patterns[:min(len(d.patterns), maxReadingsOfOne)])
			if !d.needsTwo && !d.ofFile {
				likely = append(likely, d)
			} else if len(unlikely) < maxOtherReadings {
				unlikely = append(unlikely, d)
			}
		}
	}
	return append(likely, unlikely...)
}

func addWithChoices(rule *Rule, add func(*Rule, string) error) error {
	for _, pattern := range WithChoices(rule.Text) {
		if err := add(rule, pattern); err != nil {
			return err
		}
	}
	return nil
}

// Settled reports whether the rest of the walk can change nothing, because each exclusion has matched.
func (t *Trial) Settled() bool {
	return !slices.ContainsFunc(t.doubts, func(d doubt) bool { return d.inChoice || !d.written.matched.Load() })
}

// Verdict follows the walk.
func (t *Trial) Verdict() error {
	for _, d := range t.doubts {
		matching := slices.DeleteFunc(slices.Clone(d.meant), func(r *Rule) bool { return !r.matched.Load() })
		switch {
		case len(matching) == 0 || len(matching) == 1 && d.needsTwo:
		case d.inChoice:
			return fmt.Errorf("the exclusion %q misses entries that %q would match: %s", d.written.Text, matching[0].Text, d.advice)
		case !d.written.matched.Load():
			literal := d.written.Text
			if d.written.HasPlain {
				literal = Plain(literal)
			}
			return fmt.Errorf("the exclusion %q matches nothing, but %q would: %s; if you mean it as it stands, write `%s`, "+
				"in single quotes for a shell",
				d.written.Text, matching[0].Text, d.advice, Escaped(literal))
		}
	}
	return nil
}

// Escaped returns a pattern for the same entries that is in no doubt.
func Escaped(text string) string {
	if strings.Contains(text, "${") || mendChoices(text) != text || shellRange.MatchString(text) { // those braces are no choice
		text = strings.NewReplacer("{", `\{`, "}", `\}`).Replace(text)
	}
	text = Bare(text)
	escape := strings.NewReplacer(",", `\,`, ";", `\;`, "|", `\|`, ":", `\:`, " ", `\ `, "$", `\$`, "~", `\~`, `"`, `\"`, "'", `\'`,
		"--", `-\-`)
	if safe := escape.Replace(text); safe != text {
		return safe
	}
	names := strings.Split(text, "/")
	for i, name := range slices.Backward(names) {
		if name != "" && isLiteral(name[:1]) {
			names[i] = `\` + name
			break
		}
	}
	return strings.Join(names, "/")
}
