package quotas

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	utf "golang.org/x/text/encoding/unicode"
)

// maxTitleRows is how far down a file's header may be.
const maxTitleRows = 20

// sheet is a table as a spreadsheet saves it.
type sheet struct {
	in      *csv.Reader
	columns map[string]int // the known ones, by name
	width   int            // of the header
	ignored []string       // the other headings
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
	for _, delimiter := range ",;\t|" {
		s := &sheet{in: csv.NewReader(strings.NewReader(text))}
		s.in.Comma, s.in.Comment, s.in.FieldsPerRecord, s.in.TrimLeadingSpace = delimiter, '#', -1, delimiter != '\t'
		for range maxTitleRows {
			cells, _, err := s.next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err == nil && isHeader(cells) {
				return s, s.takeHeader(cells)
			}
		}
	}
	return nil, fmt.Errorf("no header: a line at the top must name the columns, as in %s", strings.Join(columns, ","))
}

// heading returns the name of a column as Export spells it.
func heading(cell string) string {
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
		case cell != "" && !slices.Contains(s.ignored, cell):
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
		if cells, err = s.in.Read(); err != nil {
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

// checkWidth refuses a row whose cells may have slipped, as after 1,5G without quotes.
func (s *sheet) checkWidth(cells []string) error {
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
