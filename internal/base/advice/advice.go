package advice

import (
	"log/slog"
	"sync"
)

// maxTexts bounds what is remembered, in case texts quote names from outside.
const maxTexts = 1000

var (
	mu    sync.Mutex
	given = map[string]bool{}
)

// Give logs a warning with the default logger, once for each text.
func Give(text string) {
	mu.Lock()
	first := !given[text] && len(given) < maxTexts
	if first {
		given[text] = true
	}
	mu.Unlock()
	if first {
		slog.Warn(text)
	}
}

// Forget lets each text be given again, for tests.
func Forget() {
	mu.Lock()
	defer mu.Unlock()
	clear(given)
}
