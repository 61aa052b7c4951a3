package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// eachFlag calls fn for every flag of every verb. Each parse starts from the default.
func eachFlag(t *testing.T, fn func(name string, f *pflag.Flag, parse func(values ...string) (f *pflag.Flag, stderr string, err error))) {
	var trees []*cobra.Command // the nth parse of each flag uses the nth
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		path := strings.Fields(cmd.CommandPath())[1:]
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			parses := 0
			fn(cmd.CommandPath()+" --"+f.Name, f, func(values ...string) (*pflag.Flag, string, error) {
				var stderr strings.Builder
				if parses++; parses > len(trees) {
					trees = append(trees, root())
				}
				fresh, _, err := trees[parses-1].Find(path)
				if err != nil {
					t.Fatal(err)
				}
				fresh.Root().SetErr(&stderr)
				var args []string
				for _, v := range values {
					args = append(args, "--"+f.Name+"="+v)
				}
				err = fresh.ParseFlags(args)
				return fresh.Flag(f.Name), stderr.String(), err
			})
		})
		for _, c := range cmd.Commands() {
			walk(c)
		}
	}
	walk(root())
}

func TestNoRepeatedFlagIsDropped(t *testing.T) {
	pairs := [][2]string{{"true", "false"}, {"3", "5"}, {"20", "30"}, {"200", "300"}, {"2000", "3000"}, {"1Ki", "2Ki"}, {"1Mi", "2Mi"}, {"1Gi", "2Gi"},
		{"a:1", "a:2"}, {"info", "warn"}, {strings.Repeat("1", 32), strings.Repeat("2", 32)}}
	eachFlag(t, func(name string, _ *pflag.Flag, parse func(...string) (*pflag.Flag, string, error)) {
		for _, pair := range pairs {
			if _, _, err := parse(pair[0]); err != nil {
				continue
			}
			f, stderr, err := parse(pair[0], pair[1])
			switch list, isList := f.Value.(pflag.SliceValue); {
			case isList && (err != nil || len(list.GetSlice()) != 2):
				t.Errorf("%s twice: %v, %v", name, list.GetSlice(), err)
			case !isList && err == nil && !strings.Contains(stderr, pair[0]):
				t.Errorf("%s twice drops %s without a word", name, pair[0])
			}
			return
		}
		t.Errorf("%s takes none of the sample values", name)
	})
}

func TestAllFlagsTakeTheSameQuantities(t *testing.T) {
	counts := [][2]string{{"3", "0.003k"}, {"2000", "2k"}, {"20", "0.02 K"}}
	spellings := map[string][][2]string{"int": counts, "int64": counts, "uint32": counts, "uint64": counts, "percent": counts,
		"duration": {{"30s", "30"}, {"48h", "2d"}, {"1m30s", "1m 30s"}},
		"size":     {{"1536", "1.5 kB"}, {"1572864", "1.5M"}, {"1610612736", "1.5 GiB"}}}
	checked := 0
	eachFlag(t, func(name string, f *pflag.Flag, parse func(...string) (*pflag.Flag, string, error)) {
		for _, pair := range spellings[f.Value.Type()] {
			plain, _, err := parse(pair[0])
			if err != nil {
				continue // out of its range
			}
			checked++
			// A setting's flag keeps its text.
			if other, _, err := parse(pair[1]); err != nil || other.Value.String() != plain.Value.String() && other.Value.String() != pair[1] {
				t.Errorf("%s takes %s, but %q gives %v, %v", name, pair[0], pair[1], other.Value, err)
			}
		}
	})
	if checked < 100 {
		t.Errorf("only %d values were checked", checked)
	}
}
