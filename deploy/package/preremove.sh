#!/bin/sh
# For a removal, as opposed to an upgrade, dpkg passes "remove" and rpm 0. All data stays.
set -e
if [ -d /run/systemd/system ] && { [ "$1" = remove ] || [ "$1" = 0 ]; }; then
  for chore in capstan-purge capstan-migrate; do
    systemctl stop "$chore@*.timer" "$chore@*.service"
    systemctl disable $chore@.timer
  done
  for unit in capstan-s3 capstan-mirror@ capstan capstan-mds@ capstan-osd@ capstan-mon@; do
    systemctl stop "$(echo $unit | sed 's/@/@*/').service"
    systemctl disable $unit.service
  done
fi
