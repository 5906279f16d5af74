package method

import (
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

// Method describes one rpc.
type Method struct {
	// Name is the full name, "/service/method".
	Name string
	// Right is what the caller needs, and Scope where.
	Right  access.Right
	Scope  Scope
	Traits Trait
	// Reserve returns the bytes to reserve before the call, if its response can be much larger than its request.
	Reserve func(*api.Limits) int
	// Redact is required.
	Redact *Redaction
	// Action describes a call in the console's audit log. %s stands for what the request names. The default is Short.
	Action string

	// Short is the name without the service, and Index the position in All. Both are derived.
	Short string
	Index int
}

// Scope says where a method needs its right.
type Scope int

const (
	// ToQueue is the queue that the request names.
	ToQueue Scope = iota
	// ToNamespace is at least one queue of the namespace that the request names.
	ToNamespace
	// ToQueueIfNamed is ToQueue if the request names a queue, and ToNamespace otherwise.
	ToQueueIfNamed
	// ToCluster is the whole cluster.
	ToCluster
	// ToNothing needs a valid credential, but no right.
	ToNothing
)

// Trait is a set of properties of a method.
type Trait uint

const (
	// Batch methods handle a list of items, which the metrics count.
	Batch Trait = 1 << iota
	// Waits marks methods that wait for another client, and so count against the limit on polls.
	Waits
	// Poll methods have a small limit on their requests, and end when the caller's credential expires.
	Poll
	// Viewer methods tell the backend who is calling; see access.WithViewer.
	Viewer
	// NotDirect marks methods of TaskService and CallService that package direct does not serve.
	NotDirect
	// BeforeKeys methods never wait for the node to read the API keys, because they refuse a store that exists.
	BeforeKeys
	// NeedsKeys methods always wait for that, because they give access to the keys.
	NeedsKeys
	// Streams marks methods whose responses cannot be withheld if keys turn up during the call.
	Streams
	// Paced methods let an administrator read for as long as it takes. Their responses do not count against the memory budget,
	// which would close the connection; gRPC's flow control allows only about two at a time.
	Paced
)

// byName has each method under its full and its short name.
var byName = func() map[string]*Method {
	names := map[string]*Method{}
	for i, m := range All {
		m.Short, m.Index = path.Base(m.Name), i
		names[m.Name], names[m.Short] = m, m
	}
	return names
}()

// Named returns the method with a full or short name, or nil.
func Named(name string) *Method { return byName[name] }

// Is reports whether the method has a trait.
func (m *Method) Is(t Trait) bool { return m.Traits&t != 0 }

// InFrontend reports whether the frontend serves the method. The others are for operators.
func (m *Method) InFrontend() bool {
	switch path.Dir(m.Name)[1:] {
	case v1.ClusterService_ServiceDesc.ServiceName, v1.UpgradeService_ServiceDesc.ServiceName, v1.AccessService_ServiceDesc.ServiceName,
		v1.BackupService_ServiceDesc.ServiceName:
		return false
	}
	return true
}

// Changes reports whether the method changes queues, the cluster or credentials.
// The everyday calls of producers and workers do not count.
func (m *Method) Changes() bool {
	reads := slices.ContainsFunc([]string{"List", "Describe", "Get"}, func(verb string) bool { return strings.HasPrefix(m.Short, verb) })
	return m.Right&(access.Manage|access.Admin) != 0 && !reads
}

// AwaitsKeys reports whether an operator's call must wait until the node has read the keys from the store.
// Diagnosing a store cannot wait for that. Neither can repairing one, but that is allowed only if wasOpen:
// the node remembers that there were no keys.
func (m *Method) AwaitsKeys(wasOpen bool) bool {
	return m.Is(NeedsKeys) || !m.Is(BeforeKeys) && !wasOpen && (m.Right != access.Operate || m.Is(Streams))
}

// Descriptor returns the descriptor of any rpc in the program by its full name. It panics if there is none.
func Descriptor(name string) protoreflect.MethodDescriptor {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(name[1:], "/", ".")))
	if err != nil {
		panic("method: " + name + " has no descriptor: " + err.Error())
	}
	return d.(protoreflect.MethodDescriptor)
}

// Response returns the type of the method's response.
func (m *Method) Response() protoreflect.MessageType {
	t, _ := protoregistry.GlobalTypes.FindMessageByName(Descriptor(m.Name).Output().FullName()) // Generated code registers both.
	return t
}

// ResponseBytes returns the memory to reserve for a response. Methods that wait get theirs when the response is known.
func (m *Method) ResponseBytes(l *api.Limits) int {
	if m.Reserve == nil {
		return 0
	}
	return m.Reserve(l)
}
