package push

import (
	"context"
	"os"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// follow calls reload every second, until ctx ends. what names the file's content for say.
func follow(ctx context.Context, path, what string, say func(string), reload func() (changed bool, err error)) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return // A pipe can be read only once.
	}
	for broken := false; pace.Sleep(ctx, time.Second); {
		changed, err := reload()
		switch {
		case err != nil && !broken:
			say("keeping the previous " + what + ": " + err.Error())
		case err == nil && (broken || changed):
			say("reloaded the " + what + " from " + path)
		}
		broken = err != nil
	}
}
