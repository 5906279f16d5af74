package switchyard

import (
	"runtime/debug"
	"sync"
)

// maxVersion is the length of the longest version that servers accept.
const maxVersion = 64

// programVersion is the default of WorkerOptions.Version.
var programVersion = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	return versionOf(info)
})

func versionOf(info *debug.BuildInfo) string {
	var commit, dirty string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value[:min(12, len(s.Value))]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "+dirty"
		}
	}
	switch version := info.Main.Version; {
	case commit != "":
		return commit + dirty
	case version != "(devel)":
		return version[:min(maxVersion, len(version))]
	}
	return ""
}
