package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/mds"
)

var (
	pathLine  = regexp.MustCompile(`(?m)^(path +)root(/|$)`)
	lonerLine = regexp.MustCompile(`(?m)^(loner +)\d+$`)
)

// inodeText is the text of what a rank says about an inode, with the path and the loner as people know them.
func inodeText(v json.RawMessage) (string, error) {
	var in mds.InodeInfo
	if err := json.Unmarshal(v, &in); err != nil {
		return "", fmt.Errorf("the rank's answer: %w", err)
	}
	shown := pathLine.ReplaceAllString(text(v), "${1}/")
	for _, c := range in.Caps {
		if c.Host != "" && strings.HasSuffix(c.Client, fmt.Sprintf("/%x", in.Loner)) {
			shown = lonerLine.ReplaceAllString(shown, "${1}"+strings.ReplaceAll(printable.Escape(c.Host), "$", "$$"))
		}
	}
	return shown, nil
}
