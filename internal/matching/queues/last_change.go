package queues

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

// Every partition in memory has a copy of its queue's row, so what the row remembers of changes is limited.
const (
	previousBytes = 4 << 10
	callerBytes   = 255
)

// callerName returns the name under which a change is recorded.
func callerName(ctx context.Context) string {
	name := access.Viewer(ctx).Name
	return validText(name[:min(len(name), callerBytes)])
}

// changeOf returns what a new configuration changes in a row, without the time and the caller, or nil if it changes nothing.
func changeOf(row *v1.StoredQueue, config *v1.QueueConfig) *v1.SettingsChange {
	paths := differences(row.GetConfig().ProtoReflect(), config.ProtoReflect(), "")
	if len(paths) == 0 {
		return nil
	}
	previous := &v1.QueueConfig{}
	for _, path := range paths {
		_ = updatePath(previous.ProtoReflect(), row.GetConfig().ProtoReflect(), path) // The paths are those of fields.
	}
	// A return to 0 partitions would leave their number as it is, so the way back has to name the old one.
	if row.GetConfig().GetPartitions() == 0 && config.GetPartitions() != 0 && !Managed(row) {
		previous.Partitions = row.GetWritePartitions()
	}
	if proto.Size(previous) > previousBytes {
		previous = nil
	}
	return &v1.SettingsChange{Paths: paths, Previous: previous}
}

// differences returns the paths, as an update mask has them, of the fields in which two messages of one type differ.
func differences(a, b protoreflect.Message, prefix string) (paths []string) {
	fields := a.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case hasPaths(f):
			paths = append(paths, differences(a.Get(f).Message(), b.Get(f).Message(), prefix+string(f.Name())+".")...)
		case a.Has(f) != b.Has(f), a.Has(f) && !a.Get(f).Equal(b.Get(f)):
			paths = append(paths, prefix+string(f.Name()))
		}
	}
	return paths
}

// hasPaths reports whether a path can lead into a field. Lists and durations are only replaced as a whole.
func hasPaths(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && !f.IsList() && f.Message().ParentFile().Package() == f.ParentFile().Package()
}
