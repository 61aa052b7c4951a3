package quotas

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"maps"
	"unicode"

	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxImportMiB = 16
	kindColumn   = "kind"
	idColumn     = "id"
)

var columns = append([]string{kindColumn, idColumn}, LimitNames[:]...)

// Export writes limits as CSV.
func Export(w io.Writer, rows []wire.OwnerQuota) error {
	records := [][]string{columns}
	for _, q := range rows {
		record := []string{User, strconv.FormatUint(q.Owner.ID(), 10)}
		if q.Owner == wire.DefaultUser {
			record = []string{DefaultUser, ""}
		} else if q.Owner.Kind() == wire.OwnerGroup {
			record[0] = Group
		}
		for _, n := range fields(&q) {
			record = append(record, strconv.FormatUint(*n, 10))
		}
		records = append(records, record)
	}
	return csv.NewWriter(w).WriteAll(records)
}

// Import is a file of limits, read against those that a directory has.
type Import struct {
	Rows    []wire.OwnerQuota // as they are to be
	Ignored []string          // the headings of other columns
}

// ReadImport reads what Export writes, also after a spreadsheet has saved it. It takes names and units too. A
// limit whose cell is empty or missing stays as it is.
func ReadImport(path string, present Present) (*Import, error) {
	raw, err := smallfile.Read(path, maxImportMiB)
	if err != nil {
		return nil, err
	}
	result, err := parseImport(raw, present)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; nothing was changed", path, err)
	}
	return result, nil
}

// entry is a row of a file.
type entry struct {
	line     int
	kind, id string
	limits   Limits
	owner    wire.Owner
}

func parseImport(raw []byte, present Present) (*Import, error) {
	s, err := openSheet(raw)
	if err != nil {
		return nil, err
	}
	entries, err := readEntries(s)
	if err == nil {
		err = findOwners(entries, present)
	}
	if err != nil {
		return nil, err
	}
	// The other users follow the new default wherever their cells are empty.
	if i := slices.IndexFunc(entries, func(e entry) bool { return e.owner == wire.DefaultUser }); i > 0 {
		entries[0], entries[i] = entries[i], entries[0]
	}
	result, planned := &Import{Ignored: s.ignored}, maps.Clone(present)
	for _, e := range entries {
		if e.limits == (Limits{}) {
			continue
		}
		row, err := e.applyTo(planned, s.in.Comma == ',')
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", e.line, err)
		}
		planned[row.Owner] = row
		result.Rows = append(result.Rows, row)
	}
	if len(planned) > maxOwners {
		return nil, fmt.Errorf("the directory would have limits for %d users and groups, and holds at most %d", len(planned), maxOwners)
	}
	return result, nil
}

func readEntries(s *sheet) (entries []entry, _ error) {
	for {
		cells, line, err := s.next()
		switch {
		case errors.Is(err, io.EOF):
			return entries, nil
		case err != nil:
			return nil, err
		case isHeader(cells): // files were joined
			if err := s.takeHeader(cells); err != nil {
				return nil, fmt.Errorf("line %d: %w", line, err)
			}
			continue
		case len(entries) == maxOwners:
			return nil, fmt.Errorf("a directory holds limits for at most %d users and groups", maxOwners)
		}
		if err := s.checkCells(cells); err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		kind := strings.NewReplacer(" ", "-", "_", "-").Replace(strings.ToLower(s.cell(cells, kindColumn)))
		e := entry{line: line, kind: kind, id: s.cell(cells, idColumn)}
		if e.id, err = plainID(e.id, s.in.Comma == ','); err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		for i, name := range LimitNames {
			e.limits[i] = s.cell(cells, name)
		}
		entries = append(entries, e)
	}
}

// plainID leaves a name alone.
func plainID(cell string, commaSeparated bool) (string, error) {
	if strings.ContainsFunc(cell, unicode.IsLetter) {
		return cell, nil
	}
	return plainNumber(cell, commaSeparated, 0)
}

func findOwners(entries []entry, present Present) (err error) {
	names, directories := map[string][]string{}, NewOwners()
	for _, e := range entries {
		if strings.ContainsFunc(e.id, unicode.IsLetter) {
			names[e.kind] = append(names[e.kind], e.id)
		}
	}
	directories.Users.Preload(names[User])
	directories.Groups.Preload(names[Group])
	lines := map[wire.Owner]int{}
	for i := range entries {
		e := &entries[i]
		// Export writes ids. So a number that has limits is one, even if it is also a login.
		if e.owner, err = directories.Parse(e.kind, "+"+e.id); err != nil || !present[e.owner].Own {
			e.owner, err = directories.Parse(e.kind, e.id)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", e.line, err)
		}
		if first := lines[e.owner]; first != 0 {
			return fmt.Errorf("line %d: %v is also in line %d", e.line, e.owner, first)
		}
		lines[e.owner] = e.line
	}
	return nil
}

func (e entry) applyTo(present Present, commaSeparated bool) (_ wire.OwnerQuota, err error) {
	old := present.Applying(e.owner)
	for i, value := range fields(&old) {
		switch strings.ToLower(e.limits[i]) {
		case "none", "unlimited", "no limit":
			e.limits[i] = "0"
		}
		if e.limits[i], err = plainNumber(e.limits[i], commaSeparated, *value); err != nil {
			return old, fmt.Errorf("%s: %w", LimitNames[i], err)
		}
	}
	return present.Edited(e.owner, e.limits)
}
