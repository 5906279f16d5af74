package advice

import (
	"log/slog"
	"sync"
)

// maxTexts bounds what is remembered, in case texts quote names from outside.
const maxTexts = 1000

type advice struct{ text, service string }

var (
	mu    sync.Mutex
	given = map[advice]bool{}
)

// Give logs a warning with the default logger, once for each text and service. Without a service, it also leaves out a text that was
// given for one.
func Give(text, service string) {
	mu.Lock()
	first := !given[advice{text, service}] && len(given) < maxTexts
	if first {
		given[advice{text, service}] = true
		given[advice{text, ""}] = true
	}
	mu.Unlock()
	if first && service != "" {
		slog.Warn(text, "service", service)
	} else if first {
		slog.Warn(text)
	}
}

// Forget lets each text be given again, for tests.
func Forget() {
	mu.Lock()
	defer mu.Unlock()
	clear(given)
}
