package source

import (
	"errors"
	"fmt"
	"go/ast"
	"go/types"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
)

// Printer is a function that prints one of its arguments as JSON.
type Printer struct {
	Argument int
	Path     string // at which the argument appears in the output
}

// command is the code that one command can run, whatever its flags are.
type command struct {
	*Package
	printers map[string]Printer
	visited  map[ast.Node]bool
	calls    []*ast.CallExpr
	stores   []*ast.AssignStmt
	params   bindings
	lines    []string
	open     map[types.Object]bool // the names that are being described
}

// PrintedJSON returns a line for each field of the JSON that commands can print: the command, the path as jq writes it,
// and the type. commands has the function that runs each. printers are known by their full names within the module.
func (p *Package) PrintedJSON(commands map[string]any, printers map[string]Printer) (lines []string, err error) {
	reached := map[*ast.CallExpr]bool{}
	for name, run := range commands {
		start := p.literal(run)
		if start == nil {
			return nil, fmt.Errorf("cannot find what %s runs; make it a function literal", name)
		}
		c := p.newCommand(printers)
		c.visit(start)
		c.visitMakers(start, name[strings.LastIndexByte(name, ' ')+1:])
		for _, call := range c.calls {
			reached[call] = true
			// What is JSON already is only being formatted, and described where it is printed.
			if printer, ok := printers[fullName(p.object(call.Fun))]; ok && !isRaw(p.TypeOf(call.Args[printer.Argument])) {
				c.value(printer.Path, call.Args[printer.Argument])
			}
		}
		for _, line := range c.lines {
			lines = append(lines, name+" "+line)
		}
	}
	// Printers call each other.
	inPrinters := p.newCommand(printers)
	for o, values := range p.assigned {
		if _, ok := printers[fullName(o)]; ok {
			inPrinters.visit(values[0])
		}
	}
	for _, call := range p.calls {
		if _, ok := printers[fullName(p.object(call.Fun))]; ok && !reached[call] && !inPrinters.visited[call] {
			err = errors.Join(err, fmt.Errorf("%v: cannot tell which command prints this", p.fset.Position(call.Pos())))
		}
	}
	return lines, err
}

func (p *Package) newCommand(printers map[string]Printer) *command {
	return &command{Package: p, printers: printers, visited: map[ast.Node]bool{}, params: bindings{}, open: map[types.Object]bool{}}
}

func fullName(o types.Object) string {
	if f, ok := o.(*types.Func); ok {
		return strings.ReplaceAll(f.FullName(), Module+"/", "")
	}
	return ""
}

// literal finds the source of a function of the running program.
func (p *Package) literal(run any) *ast.FuncLit {
	f := runtime.FuncForPC(reflect.ValueOf(run).Pointer())
	name, line := f.FileLine(f.Entry())
	for _, file := range p.Files {
		if lastTwo(p.fset.File(file.Pos()).Name()) != lastTwo(name) {
			continue
		}
		for n := range ast.Preorder(file) {
			if f, ok := n.(*ast.FuncLit); ok && p.fset.Position(f.Pos()).Line == line {
				return f
			}
		}
	}
	return nil
}

// lastTwo returns the directory and the name of a file, which are the same with and without -trimpath.
func lastTwo(path string) [2]string {
	return [2]string{filepath.Base(filepath.Dir(path)), filepath.Base(path)}
}

// visit notes the calls and assignments in some code, and in all functions that it mentions.
func (c *command) visit(code ast.Node) {
	if r, ok := code.(result); ok {
		code = r.CallExpr
	}
	ast.Inspect(code, func(n ast.Node) bool {
		if c.visited[n] {
			return false
		}
		c.visited[n] = true
		switch n := n.(type) {
		case *ast.AssignStmt:
			c.stores = append(c.stores, n)
		case *ast.CallExpr:
			c.calls = append(c.calls, n)
			for _, f := range c.targets(n) {
				for param, values := range c.arguments(f, n) {
					c.params[param] = slices.Concat(c.params[param], values)
				}
			}
		case *ast.Ident:
			o := c.object(n)
			if _, printer := c.printers[fullName(o)]; o == nil || printer {
				break
			}
			// Other packages call exported methods through interfaces, such as the handler of a worker.
			if t, ok := o.Type().(*types.Named); ok && t.Obj() == o {
				for m := range t.Methods() {
					if m.Exported() && len(c.assigned[m]) > 0 {
						c.visit(c.assigned[m][0])
					}
				}
			}
			if _, function := o.Type().Underlying().(*types.Signature); function || o.Pkg() != nil && o.Parent() == o.Pkg().Scope() {
				for _, value := range c.assigned[o] {
					c.visit(value)
				}
			}
		}
		return true
	})
}

// visitMakers handles a helper that makes several commands from their names and actions: it visits the call with this name.
func (c *command) visitMakers(start *ast.FuncLit, name string) {
	for _, call := range c.Package.calls {
		if slices.ContainsFunc(c.targets(call), func(f *ast.FuncLit) bool { return within(f.Body, start.Pos()) }) {
			for _, arg := range call.Args {
				if slices.Contains(c.constants(arg, nil, 0), name) {
					c.visit(&ast.CompositeLit{Elts: call.Args})
				}
			}
		}
	}
}
