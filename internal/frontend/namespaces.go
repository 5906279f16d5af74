package frontend

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
)

func (f *Frontend) CreateNamespace(ctx context.Context, req *v1.CreateNamespaceRequest) (*v1.CreateNamespaceResponse, error) {
	return serve(ctx, f, v1.NamespaceService_CreateNamespace_FullMethodName, req, f.namespaces.CreateNamespace, func() error {
		return f.limits.Load().checkNamespace(req.Namespace, req.Quotas)
	})
}

func (f *Frontend) UpdateNamespace(ctx context.Context, req *v1.UpdateNamespaceRequest) (*v1.UpdateNamespaceResponse, error) {
	return serve(ctx, f, v1.NamespaceService_UpdateNamespace_FullMethodName, req, f.namespaces.UpdateNamespace, func() error {
		quotas := req.Quotas.ProtoReflect()
		for _, name := range req.Remove.GetPaths() {
			if field := quotas.Descriptor().Fields().ByTextName(name); field == nil {
				return invalid(reason.InvalidQuota, "remove", "there is no quota %q", shorten(name))
			} else if quotas.Has(field) {
				return invalid(reason.InvalidQuota, "remove", "the quota %s is both set and removed", name)
			}
		}
		if proto.Size(req.Quotas) == 0 && len(req.Remove.GetPaths()) == 0 {
			return invalid(reason.InvalidQuota, "quotas", "the request changes nothing; set or remove a quota")
		}
		return f.limits.Load().checkNamespace(req.Namespace, req.Quotas)
	})
}

func (f *Frontend) DescribeNamespace(ctx context.Context, req *v1.DescribeNamespaceRequest) (*v1.DescribeNamespaceResponse, error) {
	return serve(ctx, f, v1.NamespaceService_DescribeNamespace_FullMethodName, req, f.namespaces.DescribeNamespace, func() error { return f.limits.Load().namespace(&req.Namespace) })
}

func (f *Frontend) ListNamespaces(ctx context.Context, req *v1.ListNamespacesRequest) (*v1.ListNamespacesResponse, error) {
	return serve(ctx, f, v1.NamespaceService_ListNamespaces_FullMethodName, req, f.namespaces.ListNamespaces, func() error { return nil })
}

func (f *Frontend) DeleteNamespace(ctx context.Context, req *v1.DeleteNamespaceRequest) (*v1.DeleteNamespaceResponse, error) {
	return serve(ctx, f, v1.NamespaceService_DeleteNamespace_FullMethodName, req, f.namespaces.DeleteNamespace, func() error { return f.limits.Load().checkNamespace(req.Namespace, nil) })
}

// checkNamespace checks a change of a namespace. A forgotten name must not limit the default one.
func (l *limits) checkNamespace(name string, quotas *v1.Resources) error {
	err := l.checkName(reason.InvalidNamespace, "namespace", name)
	quotas.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if n := v.Int(); n < 0 || n > quota.Max {
			err = invalid(reason.InvalidQuota, "quotas."+f.TextName(), "the quota %s is %d; it must be between 0 and %d", f.TextName(), n, quota.Max)
		}
		return err == nil
	})
	return err
}
