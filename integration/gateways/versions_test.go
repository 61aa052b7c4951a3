package gateways

import (
	"fmt"
	"strings"
	"testing"
)

func (s *site) testPreviousVersions(t *testing.T) {
	s.server.Must("cd mnt/share && mkdir -m 755 old && echo first >old/changed && echo gone >old/deleted && chmod 644 old/*")
	s.server.Must("capstan snap schedule mnt/share --every 24h --keep-last 2")
	await(t, "a scheduled snapshot", func() (string, error) { return s.server.Run("ls mnt/share/.snap/*") })
	s.server.Must("capstan snap schedule mnt/share --remove && cd mnt/share && echo second >old/changed && rm old/deleted")

	smb := smbclient(s.gateways[0].IP)
	version := strings.TrimSpace(succeed(t, s.outside.Run, smb+" -c 'allinfo old/changed' | grep -m 1 ^@GMT"))
	for path, want := range map[string]string{version + "/old/changed": "first", version + "/old/deleted": "gone", "old/changed": "second"} {
		succeed(t, s.outside.Run, fmt.Sprintf("%s -c 'get %s version' && echo %s | diff - version", smb, path, want))
	}
}
