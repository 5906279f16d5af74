package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// ListFunctions lists the functions of this node, and the names of those that only other members have.
func (s *Service) ListFunctions(ctx context.Context, _ *v1.ListFunctionsRequest) (*v1.ListFunctionsResponse, error) {
	byName := map[string]*v1.StoreFunction{}
	for _, f := range s.functions {
		listed := &v1.StoreFunction{Name: f.Name, Writes: &f.Writes, OnSet: f.OnSet}
		if t := f.Typed; t != nil {
			listed.TypedName, listed.Args, listed.Result = typedName(t), t.Args, t.Result
		}
		byName[f.Name] = listed
	}
	for _, set := range s.router.Info(ctx).ReplicaSets {
		for _, m := range set.Members {
			for _, name := range m.Functions {
				byName[name] = cmp.Or(byName[name], &v1.StoreFunction{Name: name})
				byName[name].Members = append(byName[name].Members, m.ID)
			}
		}
	}
	resp := &v1.ListFunctionsResponse{}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		resp.Functions = append(resp.Functions, byName[name])
	}
	return resp, nil
}

func typedName(t *storage.Typed) string { return fmt.Sprintf("%s.%s.v%d", t.Schema, t.Name, t.Version) }

// callee is the function of a call.
type callee struct {
	name string
	// typed is nil if the arguments and results pass as they are.
	typed *storage.Typed
}

// resolve finds a function by its registered name, or a typed one as NAME, SCHEMA.NAME or SCHEMA.NAME.vVERSION. The store judges other names.
func resolve(all []storage.Function, name string, mode v1.CallMode) (callee, error) {
	var found []storage.Function
	var names []string
	for _, f := range all {
		if f.Name == name {
			return callee{name: name}, nil
		}
		if t := f.Typed; t != nil && slices.Contains([]string{t.Name, t.Schema + "." + t.Name, typedName(t)}, name) {
			found = append(found, f)
			names = append(names, typedName(t))
		}
	}
	switch {
	case len(found) == 0:
		return callee{name: name}, nil
	case len(found) > 1:
		return callee{}, invalid("%q can mean several functions; use one of %s", name, strings.Join(names, ", "))
	case found[0].Writes && mode != v1.CallMode_CALL_MODE_RW:
		return callee{}, invalid("%s writes, so it needs the mode rw", names[0])
	case !found[0].Writes && mode == v1.CallMode_CALL_MODE_RW:
		return callee{}, invalid("%s only reads, so it needs another mode than rw", names[0])
	}
	return callee{found[0].Name, found[0].Typed}, nil
}

func (c callee) encode(args []byte, scope storage.Scope) ([]byte, error) {
	if c.typed == nil {
		return args, nil
	}
	args, err := c.typed.Encode(args, scope)
	if err != nil {
		return nil, invalid("%s: %.500v", typedName(c.typed), err)
	}
	return args, nil
}

// explain keeps a refusal by a typed space, such as that of a duplicate, from looking like a fault of the server.
func (c callee) explain(err error) error {
	_, kinded := errors.AsType[storage.KindedError](err)
	remote, isRemote := errors.AsType[*storage.RemoteError](err)
	if c.typed != nil && (kinded || (isRemote && remote.Kind != "")) {
		return invalid("%s: %.500v", typedName(c.typed), err)
	}
	return err
}

func (c callee) decode(result []byte) ([]byte, error) {
	if c.typed == nil {
		return result, nil
	}
	result, err := c.typed.Decode(result)
	if err != nil {
		return nil, reason.New(codes.Internal, reason.Internal, nil, "%s has run, but its result cannot be shown as JSON: %v", typedName(c.typed), err)
	}
	return result, nil
}
