#!/usr/bin/env bash
# unstage.sh DIR SBINDIR PROGRAM removes what make install has put in those directories, and names each
# file. A mount helper stays unless it leads to PROGRAM, since it may be that of a package.
set -euo pipefail
to=$1 sbin=$2 program=$3 deploy=$(dirname "$0")

for helper in "$sbin"/{mount.fuse.capstan,mount.capstan,umount.fuse.capstan}; do
  [ "$(readlink "$helper")" != "$program" ] || rm -v "$helper"
done
for unit in "$deploy"/systemd/*; do
  rm -fv "$to/lib/systemd/system/${unit##*/}"
done
for file in "$deploy"/gateways/* "$deploy"/prometheus/{alerts.yml,grafana.json}; do
  rm -fv "$to/share/capstan/${file#"$deploy"/}"
done
rm -fv "$to"/bin/{capstan,capstan-s3} "$to"/share/man/man8/capstan{,-*}.8.gz \
  "$to"/share/{bash-completion/completions/capstan,zsh/site-functions/_capstan,fish/vendor_completions.d/capstan.fish}
[ ! -d "$to/share/capstan" ] || find "$to/share/capstan" -type d -empty -delete
