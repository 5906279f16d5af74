package weigh

import (
	"strconv"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
)

const (
	// itemBytes is the memory of an item and its result, and partBytes that of a part, both without their strings.
	itemBytes = 512
	partBytes = 96
	// dependencyBytes is the memory of an entry in a task's field after, while its partition registers it: notes, replies and rows.
	dependencyBytes = 4 << 10
	// partsPerItem is more than an item has besides its headers, and spareParts more than the settings of a queue have.
	partsPerItem = 32
	spareParts   = 16 * api.MaxFairnessKeys
	// A dependency has at most dependencyParts parts, and its id makes each of them take at least dependencyPartBytes of the request.
	dependencyParts, dependencyPartBytes = 4, 16
	// A child of a step has as many parts as an item, which take at least childPartBytes of the request on average.
	childPartBytes = 8
)

// Weight describes a request.
type Weight struct {
	limits *api.Limits
	batch  []byte // the name of the list that has the items
	size   int    // bytes of the request
	items  int    // elements of the request's own lists
	parts  int    // everything else that is allocated separately, such as headers
	copies int    // bytes of the copies that are made of the content
	// dependencies counts the entries in the field after of all tasks. They are among the parts too.
	dependencies int
	// children counts those of all steps, which are among the parts too.
	children int
	// group is set by a protobuf group. The API has none, and skipping nested ones takes a stack frame for each byte.
	group bool
}

// Bytes returns the memory that the request needs until it is answered.
func (w *Weight) Bytes() int {
	// A request with more dependencies is refused before any of them is registered.
	return w.copies + (w.items+w.children)*itemBytes + w.parts*partBytes + min(w.dependencies, api.MaxRequestDependencies)*dependencyBytes
}

func (w *Weight) maxParts() int {
	dependencies := min(w.items*api.MaxDependencies*dependencyParts, w.size/dependencyPartBytes)
	perItem := w.limits.HeaderCount + partsPerItem
	return spareParts + (w.items+1)*perItem + dependencies + min(w.children*perItem, w.size/childPartBytes)
}

// tooHeavy returns whether Check fails. Weighing stops there, so that a bomb costs little time too.
func (w *Weight) tooHeavy() bool {
	return w.group || w.items > w.limits.BatchItems || w.parts > w.maxParts()
}

// Check returns an error if the request has more in it than any valid request can have.
func (w *Weight) Check() error {
	if w.group {
		return reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "cannot decode the request: it has a group, which proto3 does not allow")
	}
	if l := w.limits; w.items > l.BatchItems {
		field := string([]rune(string(w.batch[:min(len(w.batch), 100)]))) // in JSON, the client chooses the name
		return reason.New(codes.InvalidArgument, reason.BatchTooLarge, map[string]string{"field": field, "limit": strconv.Itoa(l.BatchItems)},
			"the request has more than %d %s; split it", l.BatchItems, field)
	}
	if w.children > api.MaxJournalEntries && w.tooHeavy() {
		return reason.New(codes.InvalidArgument, reason.RequestTooLarge, map[string]string{"limit": strconv.Itoa(api.MaxJournalEntries)},
			"the request has more than %d children, which is more than a journal can have; gather fewer", api.MaxJournalEntries)
	}
	if most := w.maxParts(); w.parts > most {
		return reason.New(codes.InvalidArgument, reason.RequestTooLarge, map[string]string{"limit": strconv.Itoa(most)},
			"the request has more than %d headers and other nested values; send fewer", most)
	}
	return nil
}

// Items returns the number of elements in the request's own lists.
func (w *Weight) Items() int { return w.items }
