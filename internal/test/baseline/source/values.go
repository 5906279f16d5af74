package source

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
	"slices"
)

// bindings say which expressions a name can stand for.
type bindings map[types.Object][]ast.Expr

// result is one of the results of a call.
type result struct {
	*ast.CallExpr
	i int
}

// index notes a call or an assignment. A declared function counts as a variable with a function literal.
func (p *Package) index(n ast.Node) {
	assign := func(to ast.Expr, i int, values []ast.Expr) {
		o := p.object(to)
		if o == nil || len(values) == 0 {
			return
		}
		value := values[min(i, len(values)-1)]
		if _, several := p.TypeOf(value).(*types.Tuple); several {
			if call, ok := value.(*ast.CallExpr); ok {
				value = result{call, i}
			}
		}
		p.assigned[o] = append(p.assigned[o], value)
	}
	switch n := n.(type) {
	case *ast.CallExpr:
		p.calls = append(p.calls, n)
	case *ast.FuncDecl:
		if n.Body != nil {
			assign(n.Name, 0, []ast.Expr{&ast.FuncLit{Type: n.Type, Body: n.Body}})
		}
	case *ast.AssignStmt:
		for i, to := range n.Lhs {
			assign(to, i, n.Rhs)
		}
	case *ast.ValueSpec:
		for i, to := range n.Names {
			assign(to, i, n.Values)
		}
	case *ast.CompositeLit:
		fields, ok := deref(p.TypeOf(n)).Underlying().(*types.Struct)
		for i := 0; ok && i < len(n.Elts); i++ {
			if keyed, ok := n.Elts[i].(*ast.KeyValueExpr); ok {
				assign(keyed.Key, 0, []ast.Expr{keyed.Value})
			} else {
				p.assigned[fields.Field(i)] = append(p.assigned[fields.Field(i)], n.Elts[i])
			}
		}
	}
}

func deref(t types.Type) types.Type {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		return pointer.Elem()
	}
	return t
}

// object returns what x or y.x names, and nil for other expressions.
func (p *Package) object(e ast.Expr) types.Object {
	switch e := e.(type) {
	case *ast.Ident:
		if f, ok := p.ObjectOf(e).(*types.Func); ok {
			return f.Origin()
		}
		return p.ObjectOf(e)
	case *ast.SelectorExpr:
		return p.object(e.Sel)
	}
	return nil
}

// callee returns the name of what is called, without a receiver, and the path of its package.
func (p *Package) callee(call *ast.CallExpr) (path, name string) {
	o := p.object(call.Fun)
	switch {
	case o == nil:
		return "", ""
	case o.Pkg() == nil:
		return "", o.Name()
	}
	return o.Pkg().Path(), o.Name()
}

// targets returns the functions of this package that a call can run.
func (p *Package) targets(call *ast.CallExpr) (all []*ast.FuncLit) {
	for _, e := range p.assigned[p.object(call.Fun)] {
		if f, ok := e.(*ast.FuncLit); ok {
			all = append(all, f)
		}
	}
	return all
}

// arguments returns what the parameters of f stand for in a call.
func (p *Package) arguments(f *ast.FuncLit, call *ast.CallExpr) bindings {
	b, i := bindings{}, 0
	for _, field := range f.Type.Params.List {
		for _, name := range field.Names {
			if i < len(call.Args) {
				b[p.Defs[name]] = call.Args[i : i+1]
			}
			i++
		}
	}
	return b
}

func (b bindings) with(more bindings) bindings {
	all := bindings{}
	maps.Copy(all, b)
	maps.Copy(all, more)
	return all
}

// returned returns what the return statements of f have in place i.
func returned(f *ast.FuncLit, i int) (all []ast.Expr) {
	ast.Inspect(f.Body, func(n ast.Node) bool {
		if r, ok := n.(*ast.ReturnStmt); ok && i < len(r.Results) {
			all = append(all, r.Results[i])
		}
		_, nested := n.(*ast.FuncLit)
		return !nested
	})
	return all
}

// constants returns the values that e can have, as far as constants, concatenation and simple functions make them.
// Of the description or the options of a metric, it returns the name.
func (p *Package) constants(e ast.Expr, params bindings, depth int) (all []string) {
	if v := p.Info.Types[e].Value; v != nil && v.Kind() == constant.String {
		return []string{constant.StringVal(v)}
	} else if v != nil {
		return []string{v.String()}
	}
	if depth++; depth > 12 { // a name that is defined by itself
		return nil
	}
	switch e := e.(type) {
	case *ast.Ident, *ast.SelectorExpr:
		for _, value := range slices.Concat(params[p.object(e)], p.assigned[p.object(e)]) {
			all = append(all, p.constants(value, params, depth)...)
		}
	case *ast.BinaryExpr:
		for _, x := range p.constants(e.X, params, depth) {
			for _, y := range p.constants(e.Y, params, depth) {
				all = append(all, x+y)
			}
		}
	case *ast.CompositeLit:
		for _, element := range e.Elts {
			if keyed, ok := element.(*ast.KeyValueExpr); ok && types.ExprString(keyed.Key) == "Name" {
				return p.constants(keyed.Value, params, depth)
			}
		}
	case *ast.CallExpr:
		if path, name := p.callee(e); path == prometheus && name == "NewDesc" {
			return p.constants(e.Args[0], params, depth)
		}
		return p.constants(result{e, 0}, params, depth)
	case result:
		for _, f := range p.targets(e.CallExpr) {
			for _, value := range returned(f, e.i) {
				all = append(all, p.constants(value, params.with(p.arguments(f, e.CallExpr)), depth)...)
			}
		}
	}
	return all
}

func within(outer ast.Node, at token.Pos) bool { return outer.Pos() <= at && at < outer.End() }
