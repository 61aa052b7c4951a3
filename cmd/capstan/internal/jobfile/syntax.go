package jobfile

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

const blanks = " \t"

var (
	assignment = regexp.MustCompile(`^(export[ \t]+)?([A-Za-z_][A-Za-z0-9_]*)[ \t]*=`)

	errOpenQuote = errors.New("a quote is never closed")
	errGlued     = errors.New("systemd would join the text after the closing quote to the value: " +
		"put all of the value in one pair of quotes, and comments on lines of their own")
)

// setting is one NAME=VALUE.
type setting struct {
	name, value string
	line        int
	exported    bool // systemd skips such a line
}

// parse reads what systemd reads as an EnvironmentFile, and lines with `export` too. It goes on after a bad
// line, because the others may say where the failure is to be recorded.
func parse(text string) (settings []setting, problems []error) {
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(text, "\ufeff"))
	for number := 1; text != ""; {
		text = strings.TrimLeft(text, blanks)
		line, rest, _ := strings.Cut(text, "\n")
		var err error
		switch parts := assignment.FindStringSubmatch(line); {
		case parts != nil:
			s := setting{name: parts[2], line: number, exported: parts[1] != ""}
			if s.value, rest, err = cutValue(text[len(parts[0]):]); err == nil {
				settings = append(settings, s)
			}
		case line == "":
		case line[0] != '#' && line[0] != ';':
			err = fmt.Errorf("%.80q is no setting: write NAME=VALUE", line)
		case strings.HasSuffix(line, `\`) && !isComment(rest):
			err = errors.New("systemd may take the next line for a part of this comment: remove the backslash")
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("line %d: %w", number, err))
		}
		number += strings.Count(text[:len(text)-len(rest)], "\n")
		text = rest
	}
	return settings, problems
}

// isComment reports whether the first line of text is a comment or blank.
func isComment(text string) bool {
	text = strings.TrimLeft(text, blanks)
	return text == "" || strings.IndexByte("#;\n", text[0]) >= 0
}

// cutValue returns the value at the start of text, and the lines after it. As in systemd, a quote counts only at
// the start of a value or after another quote.
func cutValue(text string) (value, rest string, err error) {
	var b strings.Builder
	text = strings.TrimLeft(text, blanks)
	for text != "" && (text[0] == '"' || text[0] == '\'') {
		piece, after, closed := cutQuoted(text)
		if !closed {
			return "", "", errOpenQuote
		}
		b.WriteString(piece)
		text = strings.TrimLeft(after, blanks)
		next := strings.TrimPrefix(text, "\\\n") // the blanks that begin a continued line are kept
		goesOn := next != "" && strings.IndexByte(blanks+"\n\\", next[0]) < 0
		if goesOn && text != after && !strings.HasSuffix(b.String(), " ") {
			err = errGlued
		}
	}
	piece, rest := cutUnquoted(text)
	return b.String() + piece, rest, err
}

func cutQuoted(text string) (piece, rest string, closed bool) {
	var b strings.Builder
	for i := 1; i < len(text); i++ {
		switch c := text[i]; {
		case c == text[0]:
			return b.String(), text[i+1:], true
		case c == '\\' && text[0] == '"' && i+1 < len(text) && strings.IndexByte("\"\\`$\n", text[i+1]) >= 0:
			if i++; text[i] != '\n' {
				b.WriteByte(text[i])
			}
		default:
			b.WriteByte(c)
		}
	}
	return "", "", false
}

func cutUnquoted(text string) (piece, rest string) {
	var b strings.Builder
	kept := 0 // without the blanks at the end
	for i := 0; i < len(text); i++ {
		switch c := text[i]; c {
		case '\n':
			return b.String()[:kept], text[i+1:]
		case '\\':
			if i++; i < len(text) && text[i] != '\n' {
				b.WriteByte(text[i])
			}
			kept = b.Len()
		default:
			b.WriteByte(c)
			if strings.IndexByte(blanks, c) < 0 {
				kept = b.Len()
			}
		}
	}
	return b.String()[:kept], ""
}

// splitWords splits a value as systemd does for $NAME in a command line.
func splitWords(value string) (words []string, _ error) {
	var word strings.Builder
	var quote byte
	inWord := false
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case c == '\\':
			if i++; i < len(value) {
				word.WriteByte(value[i])
			}
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && (c == ' ' || c == '\t' || c == '\n'):
			if inWord {
				words = append(words, word.String())
			}
			word.Reset()
			inWord = false
			continue
		default:
			word.WriteByte(c)
		}
		inWord = true
	}
	if quote != 0 {
		return nil, errOpenQuote
	}
	if inWord {
		words = append(words, word.String())
	}
	return words, nil
}
