// Package packages tests what `make release` builds, the way a user gets it: it installs the deb and the rpm and runs
// their units under systemd, unpacks the archive, runs `go install`, and starts the image and the compose files.
//
// `make packages` runs it. It needs root on a Debian-like Linux with systemd's programs, and git, rpm, skopeo, umoci,
// ip, curl, PostgreSQL, Python, npm, helm, docker-compose and actionlint. It needs no container engine, and installs
// nothing on the machine: every server runs in namespaces of its own, on a throwaway overlay of the root file system
// or on the image's files.
package packages
