package secret

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// strayForms are lines that editors and key services produce, and random generators hardly ever.
var strayForms = []struct {
	kind string
	form *regexp.Regexp
}{
	{"a comment", regexp.MustCompile(`^([#;]+[\w+/=. -]*|[^[:alnum:]]+|(#|//|;) .* .*)$`)},
	{"JSON or markup", regexp.MustCompile(`^[\[{ ]*"[\w.-]{2,}" ?:|^\[".*"\]$|^<[!?]?\w{2,}[ >].*>$|^-----`)},
	{"a line of a log", regexp.MustCompile(`\d{4}[-/]\d\d[-/]\d\d[T _]|(^|[ \[])\d\d:\d\d:\d\d[ .,\]]`)},
	{"a path or an address", regexp.MustCompile(`[a-z]{4}://|^(file|command):|^(/[a-z0-9_.-]+){3,}$`)},
	{"an assignment", regexp.MustCompile(`^([A-Z_]{3,}|[a-z_]{3,})(=|: )["']?[\w+/-]{20,}=*["']?$`)},
	{"an error message", regexp.MustCompile(`(?i)(^|[\W_])(error|fatal|warning|denied|failed|invalid|expired)[\W_]|exception|forbidden|unauthorized`)},
}

// hexDump matches what od and sha256sum print.
var hexDump = regexp.MustCompile(`^[[:xdigit:] ]+-?$`)

// CheckCurrent refuses a first line that is evidently no secret. Such a line still opens what version
// 0.4.0 has sealed with it.
func (l List) CheckCurrent() error {
	if kind := strayKind(l.secrets[0]); kind != "" {
		return fmt.Errorf("the first line of the secret's source looks like %s: put a random secret first "+
			"(`capstan encryption new-secret` prints one), and keep the other lines until a rotation has finished", kind)
	}
	return nil
}

// strayKind is empty for a line that may be random.
func strayKind(line string) string {
	for _, stray := range strayForms {
		if stray.form.MatchString(line) {
			return stray.kind
		}
	}
	mayBeText := strings.Contains(line, " ") || line[0] == '#'
	if mayBeText && !hexDump.MatchString(line) && hasWords(line) {
		return "text"
	}
	return ""
}

// hasWords tells text from random printable characters. Of those, one in 95 is a space, and seven in
// ten are of another class than the one before.
func hasWords(line string) bool {
	classOf := func(c byte) [3]bool {
		return [3]bool{unicode.IsLower(rune(c)), unicode.IsUpper(rune(c)), unicode.IsDigit(rune(c))}
	}
	changes := 0
	for i := 1; i < len(line); i++ {
		if classOf(line[i]) != classOf(line[i-1]) {
			changes++
		}
	}
	return 2*changes < len(line) || 10*strings.Count(line, " ") > len(line)
}
