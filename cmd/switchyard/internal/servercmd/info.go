package servercmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

type infoView struct {
	Version         string   `json:"version"`
	Level           int      `json:"level"`
	NewestLevel     int      `json:"newest_level"`
	Features        []string `json:"features"`
	PendingFeatures []string `json:"pending_features"`
	// Limits has the settings below "limits" by name. Those of durations end in _seconds.
	Limits map[string]float64 `json:"limits"`
}

func NewInfoCommand(a *cli.App) *cobra.Command {
	var require []string
	c := &cobra.Command{
		Use:   "info",
		Short: "Show a server's version, features and limits",
		Long: `Show a server's version, features and limits. Pending features become available
after "switchyard cluster upgrade finish".`,
		Example: `  switchyard info
  switchyard info --require schedules,keys >/dev/null && ./deploy.sh`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			info, err := a.ServerInfo(c.Context(), require...)
			if err != nil {
				return err
			}
			return printInfo(a, info)
		},
	}
	c.Flags().StringSliceVar(&require, "require", nil, "fail unless this `FEATURE` is available; can be repeated")
	return c
}

func printInfo(a *cli.App, info switchyard.ServerInfo) error {
	v := infoView{info.Version, info.Level, info.NewestLevel, append([]string{}, info.Features...), append([]string{}, info.PendingFeatures...), map[string]float64{}}
	t := a.NewTable()
	t.Field("Version", cli.Printable(v.Version, 80))
	t.Field("Feature level", fmt.Sprintf("%d of %d", v.Level, v.NewestLevel))
	t.Field("Features", cli.Printable(strings.Join(v.Features, ", "), cli.Unlimited))
	t.Field("Pending features", cli.Printable(strings.Join(v.PendingFeatures, ", "), cli.Unlimited))
	limits := info.Limits.ProtoReflect()
	for fields, i := limits.Descriptor().Fields(), 0; i < fields.Len(); i++ {
		name, value := string(fields.Get(i).Name()), limits.Get(fields.Get(i))
		if fields.Get(i).Kind() == protoreflect.MessageKind {
			d := value.Message().Interface().(*durationpb.Duration).AsDuration()
			v.Limits[name+"_seconds"] = d.Seconds()
			t.Field("limits."+name, d.String())
		} else {
			v.Limits[name] = float64(value.Int())
			t.Field("limits."+name, value.String())
		}
	}
	if a.JSON() {
		return a.PrintJSON(v)
	}
	return t.Flush()
}
