// Package smalltoml decodes TOML within limits. The library keeps the whole path of every key, so its memory
// grows with the square of the depth: 40 KB of nested tables take over a gigabyte.
package smalltoml

import (
	"fmt"
	"strings"

	"github.com/BurntSushi/toml"
)

// Capstan's files are flat, and have a few hundred settings at most.
const (
	maxDepth    = 4    // of lists and inline tables
	maxKeyBytes = 128  // of a key or a table's header, with all its dotted parts
	maxItems    = 4096 // keys, their parts, tables and the items of lists
)

// Decode is toml.Decode.
func Decode(text string, into any) (toml.MetaData, error) {
	var s shape
	for rest := text; rest != ""; {
		token := rest[:tokenLength(rest)]
		if err := s.add(token); err != nil {
			return toml.MetaData{}, fmt.Errorf("line %d: %w", 1+strings.Count(text[:len(text)-len(rest)], "\n"), err)
		}
		rest = rest[len(token):]
	}
	return toml.Decode(text, into)
}

// shape measures a text. It need not be right after a syntax error, since the library stops there.
type shape struct {
	depth     int
	items     int
	wordBytes int  // since the last delimiter
	inValue   bool // the present statement has had its "="
}

func (s *shape) add(token string) error {
	endsKey := token == "=" && (!s.inValue || s.depth > 0) || token == "]" && !s.inValue
	if endsKey && s.wordBytes > maxKeyBytes {
		return fmt.Errorf("a name is longer than %d bytes", maxKeyBytes)
	}
	if strings.Contains("=,.[{", token) {
		s.items++
	}
	switch token[0] {
	case '[', '{':
		s.depth++
		s.wordBytes = 0
	case ']', '}':
		s.depth = max(0, s.depth-1)
		s.wordBytes = 0
	case '=':
		s.inValue = true
		s.wordBytes = 0
	case ',':
		s.wordBytes = 0
	case '\n':
		s.inValue = s.inValue && s.depth > 0
		s.wordBytes = 0
	case ' ', '\t', '\r', '#':
	default:
		s.wordBytes += len(token)
	}
	switch {
	case s.depth > maxDepth:
		return fmt.Errorf("lists and tables are nested more than %d deep: write each setting as NAME = VALUE", maxDepth)
	case s.items > maxItems:
		return fmt.Errorf("there are more than %d names and list items: is this the right file?", maxItems)
	}
	return nil
}

// tokenLength takes a comment or a string whole, and anything else byte by byte.
func tokenLength(text string) int {
	switch text[0] {
	case '#':
		comment, _, _ := strings.Cut(text, "\n")
		return len(comment)
	case '"', '\'':
		return stringLength(text)
	}
	return 1
}

func stringLength(text string) int {
	quote := text[:1]
	end := quote
	multiline := strings.HasPrefix(text, strings.Repeat(quote, 3))
	if multiline {
		end = text[:3]
	}
	for i := len(end); i < len(text); i++ {
		switch {
		case text[i] == '\\' && quote == `"`:
			i++
		case multiline && strings.HasPrefix(text[i:], end): // quotes of the content may precede the last three
			return len(text) - len(strings.TrimLeft(text[i:], quote))
		case !multiline && (text[i] == quote[0] || text[i] == '\n'):
			return i + 1
		}
	}
	return len(text)
}
