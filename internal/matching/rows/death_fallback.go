package rows

import (
	"fmt"
	"strings"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/api"
)

// This is the only code that decides anything from the text of a task's error. It serves rows and requests from before
// feature.DeathCauses, which have nothing else.

// causeFromText returns the cause of a death that was stored without one.
func causeFromText(attempts int32, text string) Cause {
	// After an attempt, the error is a worker's and could say anything.
	if attempts > 0 || !strings.HasPrefix(text, api.DependencyFailed) {
		return Cause{Kind: CauseFailed}
	}
	var id, queue string
	_, err := fmt.Sscanf(text, api.DependencyFailed+": task %s of queue %q", &id, &queue)
	if parent, bad := uuid.Parse(id); err == nil && bad == nil {
		return Cause{CauseDependency, queue, [16]byte(parent)}
	}
	return Cause{Kind: CauseDependency}
}

// AsksForFailedDependents reports whether the error text of a filter, in lower case, stands for include_failed_dependents
// in a request without that field.
func AsksForFailedDependents(errorText string) bool {
	return strings.Contains(errorText, api.DependencyFailed)
}
