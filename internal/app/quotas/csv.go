package quotas

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

const maxImportBytes = 16 << 20

var columns = append([]string{"kind", "id"}, LimitNames[:]...)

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

// Parse reads what Export writes. It also takes names, units, empty limits and comment lines.
func Parse(r io.Reader) (rows []wire.OwnerQuota, err error) {
	text, err := io.ReadAll(io.LimitReader(r, maxImportBytes+1))
	if err != nil {
		return nil, err
	} else if len(text) > maxImportBytes {
		return nil, errors.New("the file is larger than 16 MiB")
	}
	in := csv.NewReader(strings.NewReader(strings.TrimPrefix(string(text), "\ufeff")))
	in.Comment, in.TrimLeadingSpace = '#', true
	if header, err := readRecord(in); err != nil || !slices.EqualFunc(header, columns, strings.EqualFold) {
		return nil, fmt.Errorf("the first line must be %s, in UTF-8", strings.Join(columns, ","))
	}
	for lines := map[wire.Owner]int{}; ; {
		record, err := readRecord(in)
		if errors.Is(err, io.EOF) {
			return rows, nil
		} else if err != nil {
			return nil, err
		}
		var row wire.OwnerQuota
		line, _ := in.FieldPos(0)
		if row.Owner, err = ParseOwner(strings.ToLower(record[0]), record[1]); err == nil {
			err = Limits(record[2:]).applyTo(&row)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		} else if first := lines[row.Owner]; first != 0 {
			return nil, fmt.Errorf("line %d: %v is also in line %d", line, row.Owner, first)
		}
		rows, lines[row.Owner] = append(rows, row), line
	}
}

func readRecord(in *csv.Reader) ([]string, error) {
	record, err := in.Read()
	for i := range record {
		record[i] = strings.TrimSpace(record[i])
	}
	return record, err
}
