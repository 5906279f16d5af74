package goapi

import (
	"cmp"
	"go/constant"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// qualified matches a name with the path of its package. Paths outside the module begin with @.
var qualified = regexp.MustCompile(`(@?\w[\w./-]*)\.(\w+)`)

// hidden reports whether programs cannot write a qualified name of the module, so that it is free to change.
func hidden(name string) bool {
	return strings.Contains("/"+name, "/internal/") || !token.IsExported(name[strings.LastIndexByte(name, '.')+1:])
}

type lister struct {
	module   string
	fset     *token.FileSet
	packages map[string]*types.Package // by the path that lines use
	aliases  map[string]string         // public names of hidden types
	listed   map[string]bool
	lines    []string
}

// List returns the API of packages of a module, and that of the hidden types in it.
func List(module string, fset *token.FileSet, packages ...*types.Package) []string {
	l := &lister{module: module, fset: fset, packages: map[string]*types.Package{}, aliases: map[string]string{}, listed: map[string]bool{}}
	var all []types.Object
	for _, p := range packages {
		l.add(l.path(p), "package")
		for _, name := range p.Scope().Names() {
			o := p.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			all = append(all, o)
			if _, ok := o.(*types.TypeName); !ok {
				continue
			}
			if t, ok := types.Unalias(o.Type()).(*types.Named); ok && t.Obj().Pkg() != nil && t.TypeArgs() == nil {
				if target := l.name(t.Obj()); target[0] != '@' && hidden(target) {
					l.aliases[target] = cmp.Or(l.aliases[target], l.name(o))
				}
			}
		}
	}
	for _, o := range all {
		l.object(o)
	}
	return l.lines
}

func (l *lister) add(words ...string) {
	l.lines = append(l.lines, strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " "))
}

func (l *lister) path(p *types.Package) string {
	path, ours := strings.CutPrefix(p.Path(), l.module+"/")
	if p.Path() == l.module {
		path = p.Name()
	} else if !ours {
		path = "@" + path
	}
	l.packages[path] = p
	return path
}

func (l *lister) name(o types.Object) string { return l.path(o.Pkg()) + "." + o.Name() }

// text writes a type, and lists the types of the module that occur in it.
func (l *lister) text(t types.Type) string {
	return qualified.ReplaceAllStringFunc(types.TypeString(t, l.path), func(name string) string {
		if alias, ok := l.aliases[name]; ok {
			return alias
		}
		if m := qualified.FindStringSubmatch(name); name[0] != '@' && l.packages[m[1]] != nil {
			l.object(l.packages[m[1]].Scope().Lookup(m[2]))
		}
		return name
	})
}

func (l *lister) signature(f types.Object) string {
	return strings.TrimPrefix(l.text(f.Type()), "func")
}

func (l *lister) object(o types.Object) {
	name := l.name(o)
	if l.listed[name] {
		return
	}
	l.listed[name] = true
	switch o := o.(type) {
	case *types.Const:
		t, value := l.text(o.Type()), o.Val().ExactString()
		if strings.HasPrefix(t, "untyped") {
			t = ""
		}
		if o.Val().Kind() == constant.Float {
			value = "1.0*" + value // It is written as a fraction of whole numbers.
		}
		l.add(name, "const", t, "=", value)
	case *types.Var:
		l.add(name, "var", l.text(o.Type()))
	case *types.Func:
		l.add(name, "func", l.signature(o))
	case *types.TypeName:
		t, ok := types.Unalias(o.Type()).(*types.Named)
		if alias, isAlias := o.Type().(*types.Alias); !isAlias || ok && t.Obj().Pkg() != nil && l.aliases[l.name(t.Obj())] == name {
			l.defined(name, t)
		} else {
			l.add(name, "type", l.parameters(alias.TypeParams(), true), "=", l.text(types.Unalias(alias)))
		}
	}
}

func (l *lister) parameters(list *types.TypeParamList, constraints bool) string {
	var all []string
	for p := range list.TypeParams() {
		if constraints {
			all = append(all, p.Obj().Name()+" "+l.text(p.Constraint()))
		} else {
			all = append(all, p.Obj().Name())
		}
	}
	if all == nil {
		return ""
	}
	return "[" + strings.Join(all, ", ") + "]"
}

func (l *lister) generated(o types.Object) bool {
	return strings.HasSuffix(l.fset.Position(o.Pos()).Filename, ".pb.go")
}

func (l *lister) defined(name string, t *types.Named) {
	parameters := l.parameters(t.TypeParams(), true)
	if u, ok := t.Underlying().(*types.Interface); ok && u.IsMethodSet() {
		// A sealed interface may grow. Generated ones count as sealed, because every new rpc adds a method.
		sealed := l.generated(t.Obj())
		for m := range u.Methods() {
			if m.Exported() {
				l.add(name+"."+m.Name(), "requires", l.signature(m))
			} else {
				sealed = true
			}
		}
		l.add(name, "type", parameters, map[bool]string{true: "sealed"}[sealed], "interface")
		return
	}
	u, isStruct := t.Underlying().(*types.Struct)
	if isStruct {
		l.add(name, "type", parameters, map[bool]string{true: "incomparable"}[!types.Comparable(u) && !hidden(name)], "struct")
		l.fields(name, t, u, "field")
	} else {
		l.add(name, "type", parameters, l.text(t.Underlying()))
	}
	ofPointer, ofValue := types.NewMethodSet(types.NewPointer(t)), types.NewMethodSet(t)
	isMessage := ofPointer.Lookup(nil, "ProtoReflect") != nil
	for s := range ofPointer.Methods() {
		m := s.Obj().(*types.Func)
		// The generated methods of a message follow from its fields, and would be half of the list.
		if !m.Exported() || isMessage && l.generated(t.Obj()) && l.generated(m) {
			continue
		}
		receiver := cmp.Or(l.parameters(m.Signature().RecvTypeParams(), false), l.parameters(t.TypeParams(), false))
		if ofValue.Lookup(nil, m.Name()) == nil {
			receiver = "*" + receiver
		}
		l.add(name+"."+m.Name(), "method", receiver, l.signature(m))
	}
}

// fields lists those fields of u that can be selected from t, which is u or embeds it.
func (l *lister) fields(name string, t types.Type, u *types.Struct, kind string) {
	for f := range u.Fields() {
		if selected, _, _ := types.LookupFieldOrMethod(t, true, f.Pkg(), f.Name()); selected != f {
			continue
		}
		if f.Exported() {
			l.add(name+"."+f.Name(), kind, l.text(f.Type()))
		}
		inner := f.Type().Underlying()
		if pointer, ok := inner.(*types.Pointer); ok {
			inner = pointer.Elem().Underlying()
		}
		if inner, ok := inner.(*types.Struct); ok && f.Embedded() && inner != u {
			l.fields(name, t, inner, "promoted")
		}
	}
}
