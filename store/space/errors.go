package space

import "github.com/switchyard-dev/switchyard/internal/spaces/table"

// After these errors, the operation has changed nothing. Test for them with errors.Is, which also
// works for the caller of a function that has returned one.
var (
	// ErrNotFound means that no row has the primary key.
	ErrNotFound = table.ErrNotFound
	// ErrDuplicate means that another row has the primary key, or the key of a unique index.
	ErrDuplicate = table.ErrDuplicate
	// ErrSchema means that the cluster lacks a space, field or index because [Schema.Migrate] has
	// not finished, or that the declaration contradicts the stored schema.
	ErrSchema = table.ErrSchema
	// ErrInvalid means that a key, field, value or query is wrong, or exceeds a limit.
	ErrInvalid = table.ErrInvalid
)

func invalid(format string, args ...any) error { return table.Errorf(ErrInvalid, format, args...) }

// must reports a mistake in a declaration.
func must(err error) {
	if err != nil {
		panic("space: " + err.Error())
	}
}
