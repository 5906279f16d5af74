package adds

import "sync"

// maxLogged limits the different warnings that are logged for a queue.
const maxLogged = 100

// logged remembers the warnings that have been logged. The zero value is ready for use.
type logged struct {
	mu    sync.Mutex
	texts map[string]bool
}

// isNew notes a warning, and reports whether it should be logged.
func (l *logged) isNew(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.texts[text] || len(l.texts) >= maxLogged {
		return false
	}
	if l.texts == nil {
		l.texts = map[string]bool{}
	}
	l.texts[text] = true
	return true
}
