#!/bin/sh
# An upgrade restarts nothing: servers must be restarted one at a time.
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
