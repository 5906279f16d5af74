package apierr

import (
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// LimitNotFound is the error for a named limit that does not exist.
func LimitNotFound(name string) error {
	return reason.New(codes.NotFound, reason.LimitNotFound, map[string]string{"limit_name": name}, "limit %q does not exist", name)
}
