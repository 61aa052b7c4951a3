package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func dfCmd() *cobra.Command {
	df := word{use: "df", short: "Show what each pool holds and can still take", ask: []string{"df"}, print: printPoolUsage}
	return monWords("", "", []word{df}).Commands()[0]
}

func printPoolUsage(out io.Writer, v json.RawMessage) error {
	var rows []mon.PoolUsage
	if err := json.Unmarshal(v, &rows); err != nil {
		return err
	}
	var text strings.Builder
	text.WriteString("POOL\tSTORED\tOBJECTS\tAVAILABLE\tFILLS FIRST\n")
	for _, r := range rows {
		limit := "-"
		if r.Limit != wire.NoOSD {
			limit = fmt.Sprintf("osd.%d", r.Limit)
		}
		printable.Writef(&text, "%s\t%s\t%d\t%s\t%s\n", r.Name, report.Size(r.Stored), r.Objects, report.Size(r.Avail), limit)
	}
	for _, r := range rows {
		if r.Coding != nil {
			printable.Writef(&text, "%s\n", health.CodingText(*r.Coding))
		}
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	_, err := io.WriteString(w, text.String())
	return errors.Join(err, w.Flush())
}
