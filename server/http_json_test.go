package server

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// interruptedMessage calls a function whenever its fields are looked at.
type interruptedMessage struct {
	protoreflect.MessageDescriptor
	meanwhile func()
}

func (m interruptedMessage) Fields() protoreflect.FieldDescriptors {
	m.meanwhile()
	return m.MessageDescriptor.Fields()
}

func TestHTTP_aRequestThatOverlapsTheFirstFindsItsPayload(t *testing.T) {
	add := new(v1.AddTasksRequest).ProtoReflect().Descriptor()
	withPayload.Clear()
	require.True(t, hasPayload(interruptedMessage{add, func() { require.True(t, hasPayload(add)) }}))
}
