package method

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

// betweenNodes are the services that only nodes call. Any other service is public.
var betweenNodes = []protoreflect.Name{"AlertService", "MatchingService", "RaftService", "StopService", "StorageService", "TransferService", "WitnessService"}

// publicRPCs returns the descriptors of the public rpcs by their full names.
func publicRPCs() map[string]protoreflect.MethodDescriptor {
	all := map[string]protoreflect.MethodDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("switchyard.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			s := file.Services().Get(i)
			for j := 0; j < s.Methods().Len() && !slices.Contains(betweenNodes, s.Name()); j++ {
				all["/"+string(s.FullName())+"/"+string(s.Methods().Get(j).Name())] = s.Methods().Get(j)
			}
		}
		return true
	})
	return all
}

func TestAll_hasOneRowForEachPublicRPC(t *testing.T) {
	rpcs := publicRPCs()
	for name, d := range rpcs {
		m := Named(name)
		require.NotNil(t, m, "%s has no row in the table", name)
		require.NotNil(t, m.Redact, "%s has no redaction; say None if it needs none", name)
		require.Same(t, m, Named(m.Short), "two rpcs are called %s", m.Short)
		require.Same(t, m, All[m.Index])
		require.Equal(t, m.Scope == ToCluster, m.Right&(access.Operate|access.Admin) != 0, name)
		require.Equal(t, m.Scope == ToNothing, m.Right == 0, name)
		require.True(t, m.InFrontend() || m.Scope == ToCluster, "%s: only the frontend checks rights to queues", name)
		if d.IsStreamingServer() && m.Right == access.Operate {
			require.True(t, m.Is(Streams), name)
		}
	}
	require.Len(t, All, len(rpcs), "the table has rows twice, or for rpcs that do not exist")
}

type content int

const (
	harmless content = iota
	taskError
	taskData
)

// contentOf classifies a field by its name, so that new messages are covered without a list.
func contentOf(f protoreflect.FieldDescriptor) content {
	switch name := string(f.Name()); {
	case strings.HasSuffix(name, "payload"), strings.HasSuffix(name, "headers"):
		return taskData
	case strings.Contains(name, "error") && f.Kind() == protoreflect.StringKind, f.Message() != nil && f.Message().Name() == "ErrorGroup":
		return taskError
	}
	return harmless
}

// fill sets every field below m that can hold task content, and adds the paths of those fields to found.
func fill(m protoreflect.Message, at string, parents []protoreflect.FullName, found map[string]content) {
	if slices.Contains(parents, m.Descriptor().FullName()) {
		return
	}
	parents = append(parents, m.Descriptor().FullName())
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		at := at + "." + string(f.Name())
		if c := contentOf(f); c != harmless {
			found[at] = c
		}
		switch {
		case f.IsMap() && f.MapValue().Message() != nil:
			fill(m.Mutable(f).Map().Mutable(f.MapKey().Default().MapKey()).Message(), at, parents, found)
		case f.IsMap() && contentOf(f) == taskData:
			m.Mutable(f).Map().Set(protoreflect.ValueOfString("name").MapKey(), protoreflect.ValueOfString(secret))
		case f.IsMap():
		case f.Message() != nil && f.IsList():
			fill(m.Mutable(f).List().AppendMutable().Message(), at, parents, found)
		case f.Message() != nil:
			fill(m.Mutable(f).Message(), at, parents, found)
		case contentOf(f) == taskData && f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes([]byte(secret)))
		}
	}
}

const secret = "s3cret"

func TestRedact_coversEveryResponseThatCanHoldTaskContent(t *testing.T) {
	everythingElse := access.Add | access.Work | access.Read | access.Manage | access.Operate
	for name, d := range publicRPCs() {
		m := Named(name)
		if m == nil || m.Redact == nil || m.Scope == ToCluster && m.Redact == None && !m.InFrontend() && !holdsData(t, d) {
			continue // The first two fail the test above. In operators' responses, errors are those of nodes.
		}
		shown := func(rights access.Right) (string, map[string]content) {
			resp, found := filledResponse(t, d)
			m.Redact.Apply(&access.Identity{Grants: []access.Grant{{Rights: rights, Namespace: "*"}}}, "ns", "q", resp.Interface())
			return resp.Interface().(interface{ String() string }).String(), found
		}
		text, found := shown(everythingElse)
		fields := slices.Sorted(maps.Keys(found))
		if m.Redact == None {
			assert.Empty(t, fields, "%s says None, but its response can hold task content", name)
		} else if m.Redact == forReceiver {
			forLease := name == v1.StepService_RecordSteps_FullMethodName || name == v1.StepService_ReadJournal_FullMethodName
			assert.True(t, m.Is(Waits) || forLease, "%s does not deliver tasks, their journals or calls", name)
		} else {
			assert.NotContains(t, text, secret, "%s shows one of %v without the payloads right", name, fields)
			text, _ = shown(everythingElse | access.Payloads)
			assert.Equal(t, holdsData(t, d), strings.Contains(text, secret), "%s with the payloads right", name)
		}
		if m.Redact.hide != nil {
			assert.True(t, m.InFrontend() && (!m.Is(Batch|Waits) || strings.Contains(m.Short, "Await")), "nothing applies the redaction of %s", name)
		}
	}
}

func filledResponse(t *testing.T, d protoreflect.MethodDescriptor) (protoreflect.Message, map[string]content) {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.Output().FullName())
	require.NoError(t, err)
	resp, found := kind.New(), map[string]content{}
	fill(resp, "", nil, found)
	return resp, found
}

func holdsData(t *testing.T, d protoreflect.MethodDescriptor) bool {
	_, found := filledResponse(t, d)
	return slices.Contains(slices.Collect(maps.Values(found)), taskData)
}
