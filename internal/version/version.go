package version

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"strings"
	"sync"
)

const (
	module = "github.com/switchyard-dev/switchyard"
	// unknown is the version of a program that was built outside a repository, as Go calls it.
	unknown = "(devel)"
)

// String returns the tag from which the program was built, or else its commit, with "+dirty" if files had been changed.
var String = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if ok && of(info) != unknown {
		return of(info)
	}
	return cmp.Or(stamp, unknown)
})

// stamp is set by the Makefile, since Go can be told not to record the commit.
var stamp string

// pseudo matches the end of the version that Go gives a commit without a tag.
var pseudo = regexp.MustCompile(`\d{14}-([0-9a-f]{8})[0-9a-f]{4}(\+dirty)?$`)

func of(info *debug.BuildInfo) string {
	// In a program with functions of its own, Switchyard is a dependency.
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != module || m.Version == "" || m.Replace != nil {
			continue
		}
		if parts := pseudo.FindStringSubmatch(m.Version); parts != nil {
			return strings.Join(parts[1:], "")
		}
		return m.Version
	}
	return unknown
}
