package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// WarnUnused warns of those of the flags that were given, if unused is true. It is for flags that never reach the server,
// which warns of the others itself. when ends the sentence.
func (a *App) WarnUnused(c *cobra.Command, unused bool, when string, flags ...string) {
	for _, flag := range flags {
		if unused && c.Flags().Changed(flag) {
			fmt.Fprintf(a.Stderr, "warning: --%s has no effect %s\n", flag, when)
		}
	}
}
