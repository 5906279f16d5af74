package version

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"sync"
)

// Release is the number of the release that this code is, or leads up to. The packages' manifests have it too.
const Release = "0.6.0"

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

// Commit returns the first 12 digits of the commit from which the program was built. It is empty if nobody recorded
// them, as after `go install` of a tag.
func Commit() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	c := cmp.Or(commitOf(info), commit)
	return c[:min(12, len(c))]
}

// These are set by make, since Go can be told not to record the commit.
var stamp, commit string

// pseudo matches the end of the version that Go gives a commit without a tag.
var pseudo = regexp.MustCompile(`\d{14}-([0-9a-f]{12})(\+dirty)?$`)

func of(info *debug.BuildInfo) string {
	v := moduleVersion(info)
	if parts := pseudo.FindStringSubmatch(v); parts != nil {
		return parts[1][:8] + parts[2]
	}
	return v
}

func commitOf(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && info.Main.Path == module {
			return s.Value
		}
	}
	// A module that was downloaded has no repository around it.
	if parts := pseudo.FindStringSubmatch(moduleVersion(info)); parts != nil {
		return parts[1]
	}
	return ""
}

func moduleVersion(info *debug.BuildInfo) string {
	// In a program with functions of its own, Switchyard is a dependency.
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path == module && m.Version != "" && m.Replace == nil {
			return m.Version
		}
	}
	return unknown
}
