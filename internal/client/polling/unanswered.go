package polling

import (
	"slices"

	"github.com/switchyard-dev/switchyard/api"
)

// Unanswered has the IDs of the polls that a worker has yet to abandon, the oldest first. They always fit into one request.
type Unanswered []string

// Add adds an ID. If there are too many, it forgets one from the middle: polls lose tasks when an outage begins or ends, and get none
// while it lasts.
func (u *Unanswered) Add(id string) {
	if n := len(*u); n >= api.MaxAbandonedPolls {
		*u = slices.Delete(*u, n/2, n/2+1)
	}
	*u = append(*u, id)
}

// Remove forgets the IDs that the server has taken.
func (u *Unanswered) Remove(ids []string) {
	*u = slices.DeleteFunc(*u, func(id string) bool { return slices.Contains(ids, id) })
}
