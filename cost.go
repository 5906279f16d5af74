package switchyard

import (
	"unicode/utf8"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// Cost says how much a call to a provider takes of each rate of a limit, by the
// names of the rates. A rate that it does not name counts 1.
type Cost map[string]float64

// check refuses what cannot travel. Everything else is for the server to judge.
func (c Cost) check() error {
	for name := range c {
		if !utf8.ValidString(name) {
			return reason.New(codes.InvalidArgument, reason.InvalidCost, map[string]string{"field": "cost"}, "the rate %q is not valid UTF-8", name)
		}
	}
	return nil
}
