package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// changePrinter writes changes as they come: as lines, or as one JSON array.
type changePrinter struct {
	out    *bufio.Writer
	asJSON bool
	count  int
	err    error // the first
}

func newChangePrinter(out io.Writer, asJSON bool) *changePrinter {
	return &changePrinter{out: bufio.NewWriter(out), asJSON: asJSON}
}

func (p *changePrinter) print(c snapdiff.Change) {
	p.count++
	if !p.asJSON {
		p.write("%v\n", c)
		return
	}
	before := ","
	if p.count == 1 {
		before = "["
	}
	text, err := json.MarshalIndent(c, "  ", "  ")
	p.err = cmp.Or(p.err, err)
	p.write("%s\n  %s", before, printable.JSON(text))
}

func (p *changePrinter) write(format string, args ...any) {
	_, err := fmt.Fprintf(p.out, format, args...)
	p.err = cmp.Or(p.err, err)
}

// end leaves the array open after a failure, so that no program takes it for the whole list.
func (p *changePrinter) end(failure error) error {
	switch {
	case !p.asJSON || failure != nil:
	case p.count == 0:
		p.write("[]\n")
	default:
		p.write("\n]\n")
	}
	return errors.Join(cmp.Or(failure, p.err), p.out.Flush())
}
