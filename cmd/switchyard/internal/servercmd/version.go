package servercmd

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/version"
)

type versionView struct {
	Version  string `json:"version"`
	Release  string `json:"release"`
	Revision string `json:"revision,omitempty"`
	Time     string `json:"time,omitempty"`
	Modified bool   `json:"modified"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
	// NewestLevel is the highest feature level that the program supports.
	NewestLevel feature.Level `json:"newest_level"`
}

func NewVersionCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  switchyard version -o json",
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			v := buildVersion()
			if a.JSON() {
				return a.PrintJSON(v)
			}
			// Without a tag, the version only repeats the commit.
			text := "switchyard " + v.Release
			if tag := version.String(); strings.HasPrefix(tag, "v") {
				text = "switchyard " + tag
			}
			if v.Revision != "" {
				text += " (" + v.Revision
				if v.Modified {
					text += ", modified"
				}
				text += ")"
			}
			_, err := fmt.Fprintf(a.Stdout, "%s %s %s, feature level %d\n", text, v.Go, v.Platform, v.NewestLevel)
			return err
		},
	}
}

func buildVersion() versionView {
	v := versionView{Version: version.String(), Release: version.Release, NewestLevel: feature.Newest, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	v.Revision, v.Modified = version.Commit(), strings.HasSuffix(v.Version, "+dirty")
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	if info.Main.Version != "" && info.Main.Version != "(devel)" {
		v.Version = info.Main.Version
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.time":
			v.Time = s.Value
		case "vcs.modified":
			v.Modified = s.Value == "true"
		}
	}
	return v
}
