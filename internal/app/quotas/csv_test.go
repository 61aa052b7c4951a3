package quotas

import (
	"strings"
	"testing"
)

func TestImport(t *testing.T) {
	const header = "kind,id,bytes,files,soft-bytes,soft-files\n"
	for text, want := range map[string]string{
		"\ufeff" + header + "# staff\r\nUser, root ,1 KiB,2k,,\r\n": "user,0,1024,2000,0,0",
		header + "default-user,,5,,4,":                              "default-user,,5,0,4,0",
		header + "group,7,5,,6,":                                    "line 2: soft-bytes (6) is above",
		header + "user,7,1,,,\nuser,7,2,,,":                         "line 3: user 7 is also in line 2",
		header + "user,7,1,5G,,,":                                   "wrong number of fields",
		header + "user,7,-1,,,":                                     "line 2: bytes",
		header + "user,4294967296,1,,,":                             "unknown user",
		"user,7,1,,,":                                               "the first line must be",
	} {
		var got strings.Builder
		rows, err := Parse(strings.NewReader(text))
		if err == nil {
			err = Export(&got, rows)
		}
		if err != nil {
			got.WriteString(err.Error())
		}
		if !strings.Contains(got.String(), want) {
			t.Errorf("%q gives %q, want %q", text, got.String(), want)
		}
	}
}
