package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
)

// timesLog collects the times of passing rows until record moves them to the table.
const timesLog = "bin/times.txt"

func readTable(path string) (testplan.Table, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	table, err := testplan.Parse(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return table, nil
}

func logTime(row testplan.Row) error {
	f, err := os.OpenFile(timesLog, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(row.Line())
	return errors.Join(err, f.Close())
}

// record rewrites the table for the tests that the source has, with the times in timesLog.
func record() error {
	table, err := readTable(testplan.Path)
	if err != nil {
		return err
	}
	source, err := testplan.Discover(os.DirFS("."))
	if err != nil {
		return err
	}
	measured, err := readTable(timesLog)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	table, added, removed := table.Merge(source)
	table = table.WithTimes(measured)
	if err := os.WriteFile(testplan.Path, []byte(table.Format()), 0o644); err != nil {
		return err
	}
	for _, r := range removed {
		fmt.Println("removed:", r.Key)
	}
	for _, r := range table.Where(func(r testplan.Row) bool { return r.Wall == 0 }) {
		fmt.Println("not measured yet:", commands{}.repeat(r.Key))
	}
	estimated := table.Where(func(r testplan.Row) bool { return r.Estimated })
	fmt.Printf("%s has %d rows: %d added, %d removed, %d with new times, %d with estimates\n",
		testplan.Path, len(table), len(added), len(removed), len(measured), len(estimated))
	return os.RemoveAll(timesLog)
}
