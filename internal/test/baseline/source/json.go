package source

import (
	"cmp"
	"go/ast"
	"go/format"
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// Optional ends the line of a field that is left out when it is empty.
const Optional = ", optional"

func (c *command) add(path, kind string) {
	c.lines = append(c.lines, "."+strings.TrimPrefix(path, ".")+" "+kind)
}

func isRaw(t types.Type) bool {
	return t.String() == "encoding/json.RawMessage" || t.String() == "encoding/json/jsontext.Value"
}

// loose reports whether a type leaves the fields of its JSON to its values.
func loose(t types.Type) bool {
	switch u := t.Underlying().(type) {
	case *types.Interface, *types.Map:
		return true
	case *types.Slice:
		return isRaw(t) || loose(u.Elem())
	}
	return false
}

// value describes the JSON of an expression.
func (c *command) value(path string, e ast.Expr) {
	t := c.TypeOf(e)
	if r, ok := e.(result); ok {
		t = c.TypeOf(r.CallExpr).(*types.Tuple).At(r.i).Type()
	}
	if c.Info.Types[e].IsNil() {
		return
	}
	before := len(c.lines)
	switch {
	case isRaw(t):
		c.protoJSON(path, e)
	case loose(t):
		c.follow(path, e)
	}
	if len(c.lines) == before && !c.open[c.object(e)] {
		c.typed(path, t, nil)
	}
}

// follow describes a loose value by what it was made of.
func (c *command) follow(path string, e ast.Expr) {
	switch e := e.(type) {
	case *ast.Ident, *ast.SelectorExpr:
		c.variable(path, c.object(e))
	case *ast.CompositeLit:
		_, isMap := c.TypeOf(e).Underlying().(*types.Map)
		c.add(path, map[bool]string{true: "object", false: "array"}[isMap])
		for _, element := range e.Elts {
			if keyed, ok := element.(*ast.KeyValueExpr); ok {
				c.entry(path, keyed.Key, keyed.Value, c.params)
			} else {
				c.value(path+"[]", element)
			}
		}
	case *ast.CallExpr:
		if _, name := c.callee(e); name != "append" {
			c.follow(path, result{e, 0})
			return
		}
		for i, arg := range e.Args {
			c.value(path+map[bool]string{true: "[]"}[i > 0 && !e.Ellipsis.IsValid()], arg)
		}
	case result:
		for _, f := range c.targets(e.CallExpr) {
			for _, value := range returned(f, e.i) {
				c.value(path, value)
			}
		}
	}
}

// variable describes what is assigned to a variable, and what is stored in it, also by the functions that it is passed to.
func (c *command) variable(path string, o types.Object) {
	if c.open[o] {
		return
	}
	c.open[o] = true
	defer delete(c.open, o)
	for _, value := range slices.Concat(c.params[o], c.assigned[o]) {
		c.value(path, value)
	}
	c.entries(path, o, c.params)
	for _, call := range c.calls {
		for _, f := range c.targets(call) {
			arguments := c.arguments(f, call)
			for param, values := range arguments {
				if c.object(values[0]) == o {
					c.entries(path, param, c.params.with(arguments))
				}
			}
		}
	}
}

func (c *command) entries(path string, o types.Object, params bindings) {
	if _, isMap := o.Type().Underlying().(*types.Map); !isMap {
		return
	}
	for _, store := range c.stores {
		for i, to := range store.Lhs {
			if index, ok := to.(*ast.IndexExpr); ok && c.object(index.X) == o && len(store.Lhs) == len(store.Rhs) {
				c.entry(path, index.Index, store.Rhs[i], params)
			}
		}
	}
}

func (c *command) entry(path string, key, value ast.Expr, params bindings) {
	names := slices.DeleteFunc(c.constants(key, params, 0), func(name string) bool { return name == "" })
	if len(names) == 0 {
		names = []string{"*"}
	}
	for _, name := range names {
		c.value(path+"."+name, value)
	}
}

// protoJSON names the message and the options from which raw JSON is made. `buf breaking` guards the message's fields.
func (c *command) protoJSON(path string, e ast.Expr) {
	maker := c.newCommand(c.printers)
	maker.visit(e)
	for _, call := range maker.calls {
		if from, name := c.callee(call); strings.HasSuffix(from, "/protojson") && name == "Marshal" {
			var text strings.Builder
			format.Node(&text, c.fset, call.Fun) // A Builder has no errors.
			c.add(path, strings.Join(strings.Fields(text.String()), " ")+" of "+types.TypeString(c.TypeOf(call.Args[0]), (*types.Package).Name))
		}
	}
}

// typed describes the JSON of a type by the rules of encoding/json. outer are the structs that it is in.
func (c *command) typed(path string, t types.Type, outer []types.Type) {
	t = deref(t)
	for _, method := range []string{"MarshalJSON", "MarshalText"} {
		if m, _, _ := types.LookupFieldOrMethod(t, true, nil, method); m != nil {
			c.add(path, types.TypeString(t, (*types.Package).Name))
			return
		}
	}
	switch u := t.Underlying().(type) {
	case *types.Basic:
		c.add(path, map[types.BasicInfo]string{
			types.IsBoolean: "boolean", types.IsInteger: "integer", types.IsFloat: "number", types.IsString: "string",
		}[u.Info()&^(types.IsUntyped|types.IsUnsigned)])
	case *types.Map:
		c.add(path, "object")
		c.typed(path+".*", u.Elem(), outer)
	case interface{ Elem() types.Type }:
		if _, slice := u.(*types.Slice); slice && types.Identical(u.Elem(), types.Typ[types.Byte]) {
			c.add(path, "base64")
			return
		}
		c.add(path, "array")
		c.typed(path+"[]", u.Elem(), outer)
	case *types.Struct:
		c.add(path, "object")
		if !slices.Contains(outer, t) {
			c.fields(path, u, append(outer, t))
		}
	default:
		c.add(path, "any")
	}
}

func (c *command) fields(path string, s *types.Struct, outer []types.Type) {
	for i := range s.NumFields() {
		f := s.Field(i)
		name, options, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get("json"), ",")
		if inner, ok := deref(f.Type()).Underlying().(*types.Struct); ok && f.Embedded() && name == "" {
			c.fields(path, inner, outer)
			continue
		}
		if !f.Exported() || name == "-" {
			continue
		}
		at, first := path+"."+cmp.Or(name, f.Name()), len(c.lines)
		// The keys of a map in a struct are data, such as the names of headers.
		if isRaw(f.Type()) || types.IsInterface(f.Type()) {
			c.variable(at, f)
		}
		if len(c.lines) == first {
			c.typed(at, f.Type(), outer)
		}
		if slices.Contains(strings.Split(options, ","), "string") {
			c.lines[first] += " in a string"
		}
		if strings.Contains(options, "omit") {
			c.lines[first] += Optional
		}
	}
}
