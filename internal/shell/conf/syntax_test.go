package conf

import (
	"fmt"
	"strings"
	"testing"
)

func TestSpellingsOfOneValue(t *testing.T) {
	for want, spellings := range map[string][]string{
		`osd_size = "4GiB"`:        {"4G", "4GB", "4Gi", "4g", "4 gib", "4096M", "4294967296B"},
		`osd_size = "10GiB"`:       {"010G"},
		`osd_size = "1536GiB"`:     {"1.5TiB", "1.5t"},
		`scrub_every = "168h0m0s"`: {"7d", "1w", "6d24h", "6.5d 12h", "7 d", "604800"},
		`log_level = "warn"`:       {"WARN", "Warning"},
	} {
		key, _, _ := strings.Cut(want, " ")
		for _, s := range spellings {
			if c, err := Parse(fmt.Sprintf("%s = %q", key, s)); err != nil || !strings.Contains(c.All(), want+"\n") {
				t.Errorf("%q does not give %s: %v", s, want, err)
			}
		}
	}
}

func TestSyntaxErrorsNameTheFix(t *testing.T) {
	for text, want := range map[string]string{
		"osds = 3\r\nosd_size = 4G # big\r\n": `line 2: the value needs quotes: write osd_size = "4G"`,
		"osd_size = 1.5TiB":                   `osd_size = "1.5TiB"`,
		"log_level = INFO\n":                  `log_level = "INFO"`,
		"mon_addrs = [a:1, b:2]":              `mon_addrs = ["a:1", "b:2"]`,
		"osds = 3\nosds = 4":                  "already",
		`mon_addrs = ["node1"]`:               `write "node1:PORT"`,
		`metrics_listen = "::1"`:              `write "[::1]:PORT"`,
		`metrics_listen = "9100"`:             `write "HOST:9100"`,
		`metrics_listen = "http://a:1/"`:      `"a:1"`,
		`metrics_listen = "a:70000"`:          "65535",
		`osd_size = "1,5T"`:                   "should be a size",
		`osd_size = "99999999P"`:              "should be a size",
		`dirty_max = "4.096"`:                 "should be a size",
		`scrub_every = "1M"`:                  "should be a time",
		`scrub_every = "1 2d"`:                "should be a time",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

func TestAWrongFileGetsAShortAnswer(t *testing.T) {
	var unknown strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&unknown, "setting%d = 1\n", i)
	}
	for text, want := range map[string]string{
		"a = " + strings.Repeat("{a=", 100): "line 1: lists and tables are nested",
		unknown.String():                    "the other settings were not checked",
	} {
		_, err := Parse(text)
		if said := fmt.Sprint(err); !strings.Contains(said, want) || strings.Count(said, "\n") > maxMistakes {
			t.Errorf("%.40q: got %.2000s", text, said)
		}
	}
}
