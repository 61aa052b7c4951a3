package metrics

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestDaemonsOfAHostShareOneAddress(t *testing.T) {
	texts := map[string]string{"mds.a": ""}
	for _, name := range []string{"osd.0", "osd.1"} {
		text, err := Text(name, func(k *Sink) { k.Put("up", 1, "osd") })
		if err != nil {
			t.Fatal(err)
		}
		texts[name] = text
	}
	s, err := ListenHost("127.0.0.1:0", func() map[string]string { return texts })
	if err != nil {
		t.Fatal(err)
	}
	page := get(t, s)
	for _, want := range []string{`capstan_up{daemon="osd.0",role="osd"} 1`, `capstan_up{daemon="mds.a",role="mds"} 0`, `go_goroutines{daemon="osd.1"}`} {
		if !strings.Contains(page, want) {
			t.Errorf("no %s in\n%s", want, page)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

func TestAlertsUseMetricsThatExist(t *testing.T) {
	rules, err := os.ReadFile("../../../deploy/prometheus/alerts.yml")
	uses := regexp.MustCompile(`(capstan_\w+)(?:\{(\w+)="(\w+)")?`).FindAllStringSubmatch(string(rules), -1)
	if len(uses) == 0 {
		t.Fatalf("no rules: %v", err)
	}
	for _, use := range uses {
		def, label, value := byName[use[1]], use[2], use[3]
		if def == nil || label != "" && (!slices.Contains(def.Labels, label) || !strings.Contains(def.Help, value)) {
			t.Errorf("there is no %s", use[0])
		}
	}
}

func TestNoNameSpoilsAScrape(t *testing.T) {
	text, err := Text("mds.a", func(k *Sink) {
		for i, path := range []string{"/M\xfcller", "/M\xf6ller", `/M\xfcller`, "/Müller", "/a\n\"b"} {
			k.Put("mds_user_bytes", float64(i), path, "7")
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"/M\\xfcller",uid="7"} 0`, `"/M\\xf6ller",uid="7"} 1`, `"/Müller",uid="7"} 3`, `"/a\n\"b",uid="7"} 4`} {
		if !strings.Contains(text, want) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
}
