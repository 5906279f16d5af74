// Package deploy runs the commands of docs/deploy.md, as they stand on the page, with the real deb.
//
// The workstation and the three nodes are systemd-nspawn containers of a minimal Debian, each with its own systemd, sshd,
// file system and network. They share the kernel, the disk and the clock, and reach nothing but each other. Nothing is
// installed on the machine that runs the test.
//
// `make deployment` runs it. It needs root, debootstrap, systemd-nspawn, iproute2 and a Debian mirror.
package deploy
