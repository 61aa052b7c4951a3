package quotas

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

const header = "kind,id,bytes,files,soft-bytes,soft-files\n"

// imported returns the rows that a file sets, or its error.
func imported(text string) string {
	present := Present{
		wire.DefaultUser:  {Own: true, Hard: wire.QuotaAmount{Bytes: 900, Files: 90}, Soft: wire.QuotaAmount{Bytes: 800}},
		wire.UserOwner(8): {Own: true, Hard: wire.QuotaAmount{Bytes: 2 << 40}},
	}
	var got strings.Builder
	result, err := parseImport([]byte(text), present)
	if err == nil {
		err = Export(&got, result.Rows)
	}
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(strings.TrimPrefix(got.String(), header))
}

func utf16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

func TestImportReadsWhatSpreadsheetsSave(t *testing.T) {
	for name, text := range map[string]string{
		"plain":               header + "group,7,2000000000000,5000,0,0",
		"a title with a kind": "Limits by user, group, and project 2026\n" + header + "group,7,2000000000000,5k,,\n",
		"byte order mark":     "\ufeff" + header + "# staff\r\nGroup, 7 ,2000000000000,5k,,\r\n",
		"semicolons":          "sep=;\r\nkind;id;bytes;files\r\ngroup;7;2.000.000.000.000;5000,00\r\n",
		"Unicode text":        utf16("kind\tid\tbytes\tfiles\r\ngroup\t7\t2E+12\t5000\r\n"),
		"old Mac":             "kind,id,bytes,files\rgroup,7,2.00E+12,5000.0\r",
		"title and padding":   "Limits of M\xe4rz,,,\n,,,\nkind,id,bytes,files\ngroup,7,2000000000000,5000\n,,,\n",
		"other columns":       "Note,Files,Soft_Bytes,Bytes,ID,Kind\n\"until May, then ask\",\"5,000\",none,\"2,000,000,000,000\",7.0,group\n",
		"joined files":        header + "id,files,kind,bytes\n7,5000,group,2000000000000",
		"same width":          "kind,id,bytes,files\nkind,id,files,bytes\ngroup,7,5000,2000000000000",
		"short row":           header + "group,7,2 000 000 000 000,5'000",
	} {
		if got := imported(text); got != "group,7,2000000000000,5000,0,0" {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestImportKeepsWhatACellDoesNotGive(t *testing.T) {
	for rows, want := range map[string]string{
		"user,8,,5000,,":                     "user,8,2199023255552,5000,0,0",
		"user,8,2.19902E+12,,,":              "user,8,2199023255552,0,0,0",
		"user,7,,5000,,":                     "user,7,900,5000,800,0",
		"user,7,500,,,":                      "user,7,500,90,500,0",
		"user,7,0,,0,":                       "user,7,0,90,0,0",
		"user,root,\"1,5 KiB\",,,":           "user,0,1536,0,0,0",
		"user,7,,,,":                         "",
		"user,7,,1,,\ndefault user,,2000,,,": "default-user,,2000,90,800,0\nuser,7,2000,1,800,0",
	} {
		if got := imported(header + rows); got != want {
			t.Errorf("%q gives %q, want %q", rows, got, want)
		}
	}
}

func TestImportNamesWhatItRefuses(t *testing.T) {
	for text, want := range map[string]string{
		header + "group,7,5,,6,":                       "line 2: soft-bytes (6) is above",
		header + "user,7,1,,,\nuser,7,2,,,":            "line 3: user 7 is also in line 2",
		header + "user,7,1,5G,,,":                      "line 2: it has 7 cells",
		header + "user,7,-1,,,":                        "line 2: bytes",
		header + "user,7,2.19902E+12,,,":               "was rounded",
		header + "user,7,,5.000,,":                     "may be 5000 or have three decimals",
		header + "user,4294967296,1,,,":                "unknown user",
		"kind;id;files\nuser;7;5,000":                  "may be 5000",
		"kind;id;bytes\nuser;7;1.500 GB":               "may be 1500 GB",
		header + "user,7,,2.000k,,":                    "may be 2000k",
		"kind,id,size\nuser,7,1":                       "the header names no limit",
		"kind,id,bytes,Bytes\n":                        "two columns named bytes",
		"user,7,1,,,":                                  "no header",
		"group,7,1,,,\n" + header:                      "line 1 has limits, and is above the header",
		"name,kind,id,bytes\n#N/A,user,7,-1":           "line 2: bytes",
		"kind,id,bytes,note\nuser,7,1,\"\nuser,8,1,\"": "line 2: a quote makes the next row",
		"name,kind,id,bytes\n\"#¡REF!\",user,7,-1":     "line 2: bytes",
		"PK\x03\x04":                                   "save it as CSV",
	} {
		if got := imported(text); !strings.Contains(got, want) {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}

func TestTheLimitThatStopsWritesComesFirst(t *testing.T) {
	now := time.Unix(1000, 0)
	limits := []userxattr.Limit{
		{Path: "e", Files: Amount{Limit: 10}},
		{Path: "d", Bytes: Amount{Limit: 100}},
		{Path: "c", Bytes: Amount{Used: 50, Soft: 10, GraceEnds: now.Add(time.Hour)}},
		{Path: "b", Bytes: Amount{Used: 1, Limit: 100}, Files: Amount{Used: 10, Limit: 10}},
		{Path: "a", Bytes: Amount{Used: 50, Limit: 1000, Soft: 40, GraceEnds: now}},
	}
	sortTightestFirst(limits, now)
	got := ""
	for _, limit := range limits {
		got += limit.Path
	}
	if got != "abcde" {
		t.Errorf("the order is %s", got)
	}
}

func TestALongRowIsRefusedCheaply(t *testing.T) {
	const size = 8 << 20
	for text, want := range map[string]string{
		strings.Repeat(",", size):                                  "line 1: a row is longer than 256 KiB",
		header + strings.Repeat(",", size):                         "line 2: a row is longer",
		header + strings.Repeat("\"\n\",", size/4):                 "line 2: a row is longer",
		header + strings.Repeat(",", maxRowBytes-1) + "\nuser,7,1": "user,7,1,",
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := imported(text)
		runtime.ReadMemStats(&after)
		if spent := after.TotalAlloc - before.TotalAlloc; !strings.Contains(got, want) || spent > 32*size {
			t.Errorf("%.60q: got %.100q with %d bytes allocated, want %q", text, got, spent, want)
		}
	}
}
