package quotas

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	utf "golang.org/x/text/encoding/unicode"
)

const (
	// maxTitleRows is how far down a file's header may be.
	maxTitleRows = 20
	// maxRowBytes bounds a row with the comments before it. Each of its cells costs about 80 bytes.
	maxRowBytes = 256 << 10
	// maxIgnored is how many other headings are reported.
	maxIgnored = 100
)

var errLongRow = fmt.Errorf("a row is longer than %d KiB, or a quote is never closed", maxRowBytes>>10)

var (
	// formulaError finds the result of a failed formula at the start of a row, where it would begin a comment.
	formulaError = regexp.MustCompile(`(?m)^"?(#(?:N/[A-Z]|NV|[^\s\p{Ll},;|"]+[!?]))"?([,;\t|])`)
	kindCell     = regexp.MustCompile(`(?i)^ *(user|group|default[-_ ]user) *$`)
	numberCell   = regexp.MustCompile(`^ *\d`)
)

// hasLimits reports whether a row has a kind of owner and a number.
func hasLimits(cells []string) bool {
	return slices.ContainsFunc(cells, kindCell.MatchString) && slices.ContainsFunc(cells, numberCell.MatchString)
}

// sheet is a table as a spreadsheet saves it.
type sheet struct {
	text    string
	rest    *io.LimitedReader // of text, for in
	in      *csv.Reader
	columns map[string]int // the known ones, by name
	width   int            // of the header
	ignored []string       // the first of the other headings
}

// decodeText takes UTF-8, UTF-16 and, failing those, what Excel writes in western countries.
func decodeText(raw []byte) (text string, err error) {
	switch zero := bytes.IndexByte(raw, 0); {
	case bytes.HasPrefix(raw, []byte("PK\x03\x04")), bytes.HasPrefix(raw, []byte("\xd0\xcf\x11\xe0")):
		return "", errors.New("this is a workbook: save it as CSV")
	case zero == 0:
		raw, err = utf.UTF16(utf.BigEndian, utf.UseBOM).NewDecoder().Bytes(raw)
	case zero > 0:
		raw, err = utf.UTF16(utf.LittleEndian, utf.UseBOM).NewDecoder().Bytes(raw)
	case !utf8.Valid(raw):
		raw, err = charmap.Windows1252.NewDecoder().Bytes(raw)
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "", "\x1a", "").Replace(string(raw)), err
}

// openSheet finds the header, and with it the delimiter.
func openSheet(raw []byte) (*sheet, error) {
	text, err := decodeText(raw)
	if err != nil {
		return nil, err
	}
	text = formulaError.ReplaceAllString(text, `"($1)"$2`)
	refusal := fmt.Errorf("no header: a line at the top must name the columns, as in %s", strings.Join(columns, ","))
	for _, delimiter := range ",;\t|" {
		s := &sheet{text: text, rest: &io.LimitedReader{R: strings.NewReader(text)}}
		s.in = csv.NewReader(s.rest)
		s.in.ReuseRecord = true
		s.in.Comma, s.in.Comment, s.in.FieldsPerRecord, s.in.TrimLeadingSpace = delimiter, '#', -1, delimiter != '\t'
		var aboveHeader error
		for range maxTitleRows {
			cells, line, err := s.next()
			if errors.Is(err, errLongRow) {
				refusal = err
			}
			if errors.Is(err, io.EOF) || errors.Is(err, errLongRow) {
				break
			}
			if err == nil && isHeader(cells) {
				return s, cmp.Or(aboveHeader, s.takeHeader(cells))
			}
			if aboveHeader == nil && hasLimits(cells) {
				aboveHeader = fmt.Errorf("line %d has limits, and is above the header: move the header to the top", line)
			}
		}
	}
	return nil, refusal
}

// heading returns the name of a column as Export spells it.
func heading(cell string) string {
	if cell == "" { // spreadsheets pad their rows with thousands of these
		return cell
	}
	words := strings.FieldsFunc(strings.ToLower(cell), func(r rune) bool { return unicode.IsSpace(r) || r == '-' || r == '_' })
	for _, name := range columns {
		if strings.Join(words, "") == strings.ReplaceAll(name, "-", "") {
			return name
		}
	}
	return cell
}

func isHeader(cells []string) bool {
	has := func(name string) bool {
		return slices.ContainsFunc(cells, func(cell string) bool { return heading(cell) == name })
	}
	return has(kindColumn) && has(idColumn)
}

func (s *sheet) takeHeader(cells []string) error {
	s.columns, s.width = map[string]int{}, len(cells)
	for i, cell := range cells {
		name := heading(cell)
		_, repeated := s.columns[name]
		switch {
		case repeated:
			return fmt.Errorf("the header has two columns named %s", name)
		case slices.Contains(columns, name):
			s.columns[name] = i
		case cell != "" && len(s.ignored) < maxIgnored && !slices.Contains(s.ignored, cell):
			s.ignored = append(s.ignored, cell)
		}
	}
	if len(s.columns) == len([]string{kindColumn, idColumn}) {
		return fmt.Errorf("the header names no limit: use any of %s", strings.Join(LimitNames[:], ", "))
	}
	return nil
}

// next skips empty rows and comments.
func (s *sheet) next() (cells []string, line int, err error) {
	for {
		if cells, err = s.readRow(); err != nil {
			return nil, 0, err
		}
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if strings.Join(cells, "") != "" && !strings.HasPrefix(cells[0], "#") {
			line, _ = s.in.FieldPos(0)
			return cells, line, nil
		}
	}
}

// readRow ends the input soon after the limit, because the reader collects all cells before it returns. They
// are valid until the next call.
func (s *sheet) readRow() ([]string, error) {
	s.rest.N = 2 * maxRowBytes
	start := s.in.InputOffset()
	cells, err := s.in.Read()
	if s.in.InputOffset()-start > maxRowBytes {
		return nil, fmt.Errorf("line %d: %w", 1+strings.Count(s.text[:start], "\n"), errLongRow)
	}
	return cells, err
}

// checkCells refuses a row whose cells may have slipped, as after 1,5G without quotes, or have swallowed further rows.
func (s *sheet) checkCells(cells []string) error {
	comma := string(s.in.Comma)
	for _, cell := range cells {
		if parts := strings.Split(strings.ReplaceAll(cell, "\n", comma), comma); len(parts) >= s.width-1 && hasLimits(parts) {
			return errors.New("a quote makes the next row a part of its cell: remove the quote")
		}
	}
	if len(cells) > s.width && (s.in.Comma == ',' || strings.Join(cells[s.width:], "") != "") {
		return fmt.Errorf("it has %d cells, and the header %d: put quotes around a cell with a %q", len(cells), s.width, s.in.Comma)
	}
	return nil
}

// cell is empty if the header or the row lacks the column.
func (s *sheet) cell(cells []string, column string) string {
	if i, has := s.columns[column]; has && i < len(cells) {
		return cells[i]
	}
	return ""
}
