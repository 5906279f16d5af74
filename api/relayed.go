package api

import "time"

// MaxRelayedAge is the greatest age that a relay can give a task.
const MaxRelayedAge = 10 * 365 * 24 * time.Hour
