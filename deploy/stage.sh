#!/usr/bin/env bash
# stage.sh BINARY PREFIX [DESTDIR] installs the files that are the same on every architecture.
# BINARY generates some of them.
set -euo pipefail
umask 022
capstan=$1 prefix=$2 to=${3:-}$2 deploy=$(dirname "$0")

mkdir -p "$to"/lib/systemd/system \
  "$to"/share/{man/man8,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
for unit in "$deploy"/systemd/*; do
  sed "s|/usr/bin/capstan|$prefix/bin/capstan|" "$unit" >"$to/lib/systemd/system/${unit##*/}"
done
"$capstan" man-pages "$to/share/man/man8"
gzip -9nf "$to"/share/man/man8/capstan*.8
"$capstan" completion bash >"$to/share/bash-completion/completions/capstan"
"$capstan" completion zsh >"$to/share/zsh/site-functions/_capstan"
"$capstan" completion fish >"$to/share/fish/vendor_completions.d/capstan.fish"
install -D -m 644 -t "$to/share/capstan/prometheus" "$deploy"/prometheus/{alerts.yml,grafana.json}
install -D -m 644 -t "$to/share/capstan/gateways" "$deploy"/gateways/*
