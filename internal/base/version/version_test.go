package version

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestVersion_isTheTagOrElseTheCommit(t *testing.T) {
	own := debug.Module{Path: "example.com/own", Version: "v9.0.0"}
	for want, info := range map[string]debug.BuildInfo{
		"v1.2.3":         {Main: debug.Module{Path: module, Version: "v1.2.3"}},
		"1c08e9f6":       {Main: debug.Module{Path: module, Version: "v0.0.0-20261226095617-1c08e9f6abcd"}},
		"1c08e9f6+dirty": {Main: debug.Module{Path: module, Version: "v1.2.4-0.20261226095617-1c08e9f6abcd+dirty"}},
		"v1.0.0":         {Main: own, Deps: []*debug.Module{{Path: module, Version: "v1.0.0"}}},
		unknown:          {Main: own, Deps: []*debug.Module{{Path: module, Version: "v1.0.0", Replace: &debug.Module{Path: ".."}}}},
	} {
		assert.Equal(t, want, of(&info))
	}
}

func TestCommit_isSwitchyardsOwnAlsoWithoutARepository(t *testing.T) {
	own := debug.Module{Path: "example.com/own", Version: "v9.0.0"}
	recorded := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789ab"}}
	for want, info := range map[string]debug.BuildInfo{
		"0123456789ab": {Main: debug.Module{Path: module, Version: "v1.2.3"}, Settings: recorded},
		"1c08e9f6abcd": {Main: debug.Module{Path: module, Version: "v0.0.0-20261226095617-1c08e9f6abcd"}},
		"":             {Main: own, Settings: recorded, Deps: []*debug.Module{{Path: module, Version: "v1.0.0"}}},
	} {
		assert.Equal(t, want, commitOf(&info))
	}
}
