# The deb and the rpm, in the format of nFPM. tools/release adds the version, the architecture, the program,
# the completions and the manual. Paths are relative to the repository.
name: switchyard
section: net
maintainer: The Switchyard authors
license: Apache-2.0
description: |-
  Durable task queue
  The server, the client and a worker for any program, in one command.
recommends: [ca-certificates]
contents:
  - {dst: /etc/switchyard, type: dir, file_info: {mode: 0755}}
  - {dst: /etc/switchyard/push, type: dir, file_info: {mode: 0700}} # its files hold secrets and keys
  - {dst: /etc/switchyard/relays, type: dir, file_info: {mode: 0700}} # its files hold passwords and keys
  - src: deploy/package/switchyard.yaml
    dst: /etc/switchyard/switchyard.yaml
    type: config|noreplace
    file_info: {mode: 0640, group: switchyard} # it may hold cluster.secret
  - src: deploy/package/backup.env
    dst: /etc/switchyard/backup.env
    type: config|noreplace
    file_info: {mode: 0600}
  - {src: deploy/systemd/switchyard.service, dst: /usr/lib/systemd/system/switchyard.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/switchyard-backup.service, dst: /usr/lib/systemd/system/switchyard-backup.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/switchyard-backup.timer, dst: /usr/lib/systemd/system/switchyard-backup.timer, file_info: {mode: 0644}}
  - {src: deploy/systemd/switchyard-push@.service, dst: /usr/lib/systemd/system/switchyard-push@.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/switchyard-relay@.service, dst: /usr/lib/systemd/system/switchyard-relay@.service, file_info: {mode: 0644}}
  - {dst: /usr/share/doc/switchyard, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/doc/switchyard/docs, type: dir, file_info: {mode: 0755}}
  - {src: LICENSE, dst: /usr/share/doc/switchyard/copyright, packager: deb, file_info: {mode: 0644}}
scripts:
  preinstall: deploy/package/preinstall.sh
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
deb:
  predepends: [passwd]
rpm:
  buildhost: localhost # the same on every machine
overrides:
  rpm:
    depends: [/usr/sbin/useradd]
