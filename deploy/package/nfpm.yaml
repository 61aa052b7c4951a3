# build.sh sets the variables and fills dist/stage.
name: capstan
version: ${VERSION}
arch: ${ARCH}
maintainer: ${MAINTAINER}
section: admin
license: Apache-2.0
description: |-
  Distributed POSIX file system
  The Capstan servers, FUSE client, S3 gateway and administration tools.
recommends: [fuse3, logrotate]
suggests: [cryptsetup]
umask: 0o022
scripts:
  postinstall: deploy/package/reload.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/reload.sh
contents:
  - {src: dist/stage/capstan, dst: /usr/bin/capstan}
  - {src: dist/stage/capstan-s3, dst: /usr/bin/capstan-s3}
  - {src: ../bin/capstan, dst: /usr/sbin/mount.capstan, type: symlink}
  - {src: ../bin/capstan, dst: /usr/sbin/mount.fuse.capstan, type: symlink}
  - {src: ../bin/capstan, dst: /usr/sbin/umount.fuse.capstan, type: symlink}
  - {src: dist/stage/usr/lib/systemd/system/*, dst: /usr/lib/systemd/system/}
  - {src: dist/stage/usr/share/man/man8/*, dst: /usr/share/man/man8/}
  - {src: dist/stage/usr/share/bash-completion/completions/*, dst: /usr/share/bash-completion/completions/}
  - {src: dist/stage/usr/share/fish/vendor_completions.d/*, dst: /usr/share/fish/vendor_completions.d/}
  - {src: dist/stage/usr/share/zsh/site-functions/*, dst: /usr/share/zsh/vendor-completions/, packager: deb}
  - {src: dist/stage/usr/share/zsh/site-functions/*, dst: /usr/share/zsh/site-functions/, packager: rpm}
  - {src: dist/stage/usr/share/capstan, dst: /usr/share/capstan, type: tree}
  - {src: deploy/package/default, dst: /etc/default/capstan, type: config|noreplace}
  - {src: deploy/package/logrotate, dst: /etc/logrotate.d/capstan, type: config|noreplace}
  - {src: LICENSE, dst: /usr/share/doc/capstan/copyright}
